package tui

import (
	"slices"
	"sort"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

const (
	// rewindTime is how far the user can rewind a live node.
	rewindTime = 10 * time.Minute
	// rewindStep is how far one key press rewinds or skips.
	rewindStep = 5 * time.Second
	// maxArchiveBytes limits the size of an archive. Above it, every other snapshot is dropped.
	maxArchiveBytes = 16 << 20
)

// An archive stores earlier snapshots in encoded form, for rewinding.
type archive struct {
	all       bool // keep snapshots older than rewindTime too, as for a recording
	snapshots []packedSnapshot
	size      int           // total bytes of the snapshots
	every     time.Duration // minimum time between stored snapshots
}

// A packedSnapshot is one encoded snapshot.
type packedSnapshot struct {
	ms     int64 // time of the snapshot, in Unix milliseconds
	packed []byte
}

// add stores a snapshot, unless it follows the previous one too closely. It then drops the snapshots that
// are too old, and thins the archive if that is too large.
func (a *archive) add(s *adminpb.Snapshot) {
	n := len(a.snapshots)
	if n > 0 && health.Millis(s.GetTimeMs()-a.snapshots[n-1].ms) < max(a.every, 1) {
		return
	}
	packed, err := proto.Marshal(stripPeers(s))
	if err != nil { // cannot happen: nodes send only valid UTF-8
		return
	}
	a.snapshots = append(a.snapshots, packedSnapshot{s.GetTimeMs(), packed})
	a.size += len(packed)
	for !a.all && health.Millis(s.GetTimeMs()-a.snapshots[0].ms) > rewindTime {
		a.size -= len(a.snapshots[0].packed)
		a.snapshots = a.snapshots[1:]
	}
	if a.size > maxArchiveBytes && len(a.snapshots) > 2 {
		a.thin()
	}
}

// thin drops every other snapshot, and at least doubles the minimum time between future ones.
func (a *archive) thin() {
	covered := health.Millis(a.snapshots[len(a.snapshots)-1].ms - a.snapshots[0].ms)
	a.every = max(2*a.every, 2*covered/time.Duration(len(a.snapshots)))
	kept := make([]packedSnapshot, 0, len(a.snapshots))
	a.size = 0
	for i := 0; i < len(a.snapshots); i += 2 {
		kept = append(kept, a.snapshots[i])
		a.size += len(a.snapshots[i].packed)
	}
	a.snapshots = kept
}

// stripPeers returns a copy of s without the large peer fields that rarely change.
func stripPeers(s *adminpb.Snapshot) *adminpb.Snapshot {
	out := proto.Clone(s).(*adminpb.Snapshot)
	for _, p := range out.GetPeers() {
		p.Addresses = nil
		p.Services = nil
		p.Chain = nil
		p.DialFailures = nil
	}
	return out
}

// unpack decodes the snapshot. It takes each peer's addresses, seed addresses and chain, which stripPeers
// removed, from the snapshot newer.
func (f packedSnapshot) unpack(newer *snapshot) *adminpb.Snapshot {
	s := &adminpb.Snapshot{}
	if err := proto.Unmarshal(f.packed, s); err != nil {
		return &adminpb.Snapshot{TimeMs: f.ms}
	}
	for _, p := range s.GetPeers() {
		if current := newer.byID[p.GetId()]; current != nil {
			p.Addresses = current.GetAddresses()
			p.Services = current.GetServices()
			p.Chain = current.GetChain()
		}
	}
	return s
}

// rewind pauses the screen and shows an earlier snapshot.
func (m *model) rewind() {
	if m.snap == nil {
		return
	}
	targetMs := m.snap.GetTimeMs() - rewindStep.Milliseconds()
	// Find the newest snapshot that is not later than the target, or else the oldest one.
	i := sort.Search(len(m.archive.snapshots), func(i int) bool { return m.archive.snapshots[i].ms > targetMs }) - 1
	i = max(i, 0)
	if len(m.archive.snapshots) == 0 || m.archive.snapshots[i].ms >= m.snap.GetTimeMs() {
		m.note("already at the oldest snapshot")
		return
	}
	if m.ui.pausedAt.IsZero() {
		m.togglePause()
	}
	m.show(m.archive.snapshots[i])
}

// forward shows a later snapshot, and resumes after the newest. In a running replay it skips ahead.
func (m *model) forward() {
	switch {
	case m.ui.rewound == 0 && !m.ui.pausedAt.IsZero(): // paused, but not rewound
		m.togglePause()
	case m.ui.rewound == 0:
		m.skip(rewindStep)
	default:
		targetMs := m.snap.GetTimeMs() + rewindStep.Milliseconds()
		i := sort.Search(len(m.archive.snapshots), func(i int) bool { return m.archive.snapshots[i].ms >= targetMs })
		if i == len(m.archive.snapshots) {
			m.togglePause()
			return
		}
		m.show(m.archive.snapshots[i])
	}
}

// show displays an earlier snapshot on the paused screen, with the events up to it.
func (m *model) show(f packedSnapshot) {
	m.snap = newSnapshot(f.unpack(m.latest))
	m.ui.rewound = max(1, health.Millis(m.latest.GetTimeMs()-f.ms)) // 0 would mean that the screen is not rewound
	m.events = slices.DeleteFunc(slices.Clone(m.allEvents), func(e *adminpb.Event) bool { return e.GetTimeMs() > f.ms })
	m.past = m.fullHistory
	if m.ui.rewound > rewindTime-time.Minute { // only the archive reaches back this far
		m.past = m.archive.before(f.ms, m.latest)
	}
}

// before returns the history of the minute up to ms.
func (a *archive) before(ms int64, newer *snapshot) *history {
	h := newHistory()
	for _, f := range a.snapshots {
		if f.ms <= ms && health.Millis(ms-f.ms) <= time.Minute {
			h.add(f.unpack(newer))
		}
	}
	return h
}
