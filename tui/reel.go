package tui

import (
	"slices"
	"sort"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/proto/adminpb"
)

const (
	// reelTime is how far one can step back in what a live node showed.
	reelTime = 10 * time.Minute
	// reelStep is how far a key goes.
	reelStep = 5 * time.Second
	// reelRoom bounds what the pictures take, in bytes. Where it is too little every other one goes.
	reelRoom = 16 << 20
)

// A reel keeps the pictures of before, packed.
type reel struct {
	all    bool // also those that are older than reelTime, as of a recording
	stills []still
	size   int
	every  time.Duration // least time between two that are kept
}

// A still is one picture, packed.
type still struct {
	ms     int64
	packed []byte
}

func (r *reel) add(s *adminpb.Snapshot) {
	n := len(r.stills)
	if n > 0 && millis(s.GetTimeMs()-r.stills[n-1].ms) < max(r.every, 1) {
		return
	}
	packed, err := proto.Marshal(small(s))
	if err != nil { // no text of a node is other than UTF-8
		return
	}
	r.stills = append(r.stills, still{s.GetTimeMs(), packed})
	r.size += len(packed)
	for !r.all && millis(s.GetTimeMs()-r.stills[0].ms) > reelTime {
		r.size -= len(r.stills[0].packed)
		r.stills = r.stills[1:]
	}
	if r.size > reelRoom && len(r.stills) > 2 {
		r.thin()
	}
}

// thin drops every other picture.
func (r *reel) thin() {
	r.every = max(2*r.every, 2*millis(r.stills[len(r.stills)-1].ms-r.stills[0].ms)/time.Duration(len(r.stills)))
	kept := make([]still, 0, len(r.stills))
	r.size = 0
	for i := 0; i < len(r.stills); i += 2 {
		kept = append(kept, r.stills[i])
		r.size += len(r.stills[i].packed)
	}
	r.stills = kept
}

// small is a picture without the long fields of peers that hardly change.
func small(s *adminpb.Snapshot) *adminpb.Snapshot {
	out := proto.Clone(s).(*adminpb.Snapshot)
	for _, p := range out.GetPeers() {
		p.Addresses, p.Services, p.Chain = nil, nil, nil
		p.Relays, p.DialFailures = nil, nil
	}
	return out
}

// snapshot unpacks a still. A newer picture has what small left out.
func (f still) snapshot(newer *picture) *adminpb.Snapshot {
	s := &adminpb.Snapshot{}
	if err := proto.Unmarshal(f.packed, s); err != nil {
		return &adminpb.Snapshot{TimeMs: f.ms}
	}
	for _, p := range s.GetPeers() {
		if now := newer.byID[p.GetId()]; now != nil {
			p.Addresses, p.Services, p.Chain = now.GetAddresses(), now.GetServices(), now.GetChain()
			p.Relays = now.GetRelays()
		}
	}
	return s
}

// rewind shows a picture of before.
func (m *model) rewind() {
	if m.pic == nil {
		return
	}
	to := m.pic.GetTimeMs() - reelStep.Milliseconds()
	i := sort.Search(len(m.reel.stills), func(i int) bool { return m.reel.stills[i].ms > to }) - 1
	if i = max(i, 0); len(m.reel.stills) == 0 || m.reel.stills[i].ms >= m.pic.GetTimeMs() {
		m.note("already at the oldest snapshot")
		return
	}
	if m.ui.paused.IsZero() {
		m.pause()
	}
	m.show(m.reel.stills[i])
}

// forward shows a later picture, at the end the newest. In a recording it skips the wait for the next ones.
func (m *model) forward() {
	switch {
	case m.ui.ago == 0 && !m.ui.paused.IsZero():
		m.pause()
	case m.ui.ago == 0:
		m.skip(reelStep)
	default:
		to := m.pic.GetTimeMs() + reelStep.Milliseconds()
		i := sort.Search(len(m.reel.stills), func(i int) bool { return m.reel.stills[i].ms >= to })
		if i == len(m.reel.stills) {
			m.pause()
			return
		}
		m.show(m.reel.stills[i])
	}
}

// show puts a picture of before on the paused screen, with the events up to it.
func (m *model) show(f still) {
	m.pic = newPicture(f.snapshot(m.latest))
	m.ui.ago = max(1, millis(m.latest.GetTimeMs()-f.ms))
	m.events = slices.DeleteFunc(slices.Clone(m.behind), func(e *adminpb.Event) bool { return e.GetTimeMs() > f.ms })
	m.past = m.whole
	if m.ui.ago > reelTime-time.Minute { // what came before it is on the reel alone
		m.past = m.reel.before(f.ms, m.latest)
	}
}

// before is the history of the minute up to a time.
func (r *reel) before(ms int64, newer *picture) *history {
	h := newHistory()
	for _, f := range r.stills {
		if f.ms <= ms && millis(ms-f.ms) <= time.Minute {
			h.add(f.snapshot(newer))
		}
	}
	return h
}
