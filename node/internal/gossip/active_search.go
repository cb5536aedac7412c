package gossip

import (
	"cmp"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// This file chooses the peers that a node asks to become active.

// seekActive asks peers in the view to become active until there are enough.
func (m *Machine) seekActive(now time.Time) {
	m.shuffleActive(now)
	want := m.wantActive(now)
	if len(m.active.ids) >= want {
		return
	}
	if len(m.active.ids) < fewActive {
		m.active.candidates = nil // they may come from the few that one member introduced
	}
	joining := m.joining()
	for len(m.active.ids)+joining < want && joining < firstDials {
		id, ok := m.nextCandidate(now)
		if !ok {
			return
		}
		joining++
		m.join(now, id)
	}
}

// wantActive returns how many active peers to aim for now: a few at once, then one at a time, since
// each costs a handshake in both directions. The last slots are filled rarely, and not at all by an
// idle node, because most peers have enough and would decline.
func (m *Machine) wantActive(now time.Time) int {
	switch {
	case m.mode() == pki.Client:
		return ClientServers + min(ClientServers, lists.Count(m.active.ids, m.quietPeer))
	case m.busy(now):
		return startActive
	case m.quiet():
		return fewActive
	case len(m.active.ids) < soonActive:
		return soonActive
	case now.Before(m.active.nextTopUp), len(m.active.ids) >= enoughActive && m.idle(now):
		return 0
	}
	m.active.nextTopUp = now.Add(jittered(m.cfg.Random, lastRetry))
	if len(m.active.ids) < enoughActive {
		m.active.nextTopUp = now.Add(jittered(m.cfg.Random, topUpEvery))
	}
	return min(len(m.active.ids)+1, MaxActive)
}

// joining returns the number of joins in flight to peers in the view.
func (m *Machine) joining() (n int) {
	for _, c := range m.calls {
		if req, join := c.req.(JoinRequest); join && !req.Sample && !req.Parted && m.view.Get(c.to) != nil {
			n++
		}
	}
	return n
}

// nextCandidate returns a peer to join. One scan of the view draws several, because most decline
// when all have enough active peers.
func (m *Machine) nextCandidate(now time.Time) (pki.ID, bool) {
	if now.Sub(m.active.drawnAt) > candidateLife {
		m.active.candidates = nil
	}
	if id, ok := m.takeCandidate(now); ok {
		return id, true
	}
	m.drawCandidates(now)
	return m.takeCandidate(now)
}

// takeCandidate removes and returns the first candidate that may still be joined, and discards those
// before it.
func (m *Machine) takeCandidate(now time.Time) (pki.ID, bool) {
	for len(m.active.candidates) > 0 {
		id := m.active.candidates[0]
		m.active.candidates = m.active.candidates[1:]
		if e := m.view.Get(id); e != nil && !m.Active(id) && m.joinable(now, e, m.peerStates[id]) {
			return id, true
		}
	}
	return pki.ID{}, false
}

// joinable reports whether this node may ask a peer to become active. The state may be nil.
func (m *Machine) joinable(now time.Time, e *view.Entry, state *peerState) bool {
	if !e.Server() || e.State.Fallen() {
		return false
	}
	if e.QuietPace() != 0 && len(m.active.ids) >= fewActive {
		return false // a quiet peer is a last resort
	}
	if state == nil {
		return true
	}
	return !state.joining && m.dialDue(now, state)
}

// drawCandidates draws up to candidatesAtOnce peers that may be joined.
func (m *Machine) drawCandidates(now time.Time) {
	candidates := m.scratch.indexes[:0] // indexes into the view
	ids := m.view.IDs()
	for i, e := range m.view.Entries() {
		if !m.Active(ids[i]) && m.joinable(now, e, m.peerStates[ids[i]]) {
			candidates = append(candidates, i)
		}
	}
	m.scratch.indexes = candidates
	m.cfg.Random.Shuffle(len(candidates), func(i, j int) { candidates[i], candidates[j] = candidates[j], candidates[i] })

	entries := m.view.Entries()
	sampled := func(i int) bool { return entries[i].Sampled }
	if len(m.active.ids) >= fewActive {
		// Peers that are connected for RTT probes are random too, and need no handshake.
		moveToFront(candidates, func(i int) bool { return m.latencies.Connected(now, ids[i]) })
	}
	if m.prefersSample(now) {
		moveToFront(candidates, sampled)
	}
	slices.SortStableFunc(candidates, func(a, b int) int { return cmp.Compare(entries[a].QuietPace(), entries[b].QuietPace()) })
	m.active.candidates = lists.Map(candidates[:min(len(candidates), candidatesAtOnce)], func(i int) pki.ID { return ids[i] })
	m.active.drawnAt = now
}

// prefersSample reports whether to draw the next candidates from the sample, because most other peers in a full view
// are the oldest members. A node that has lost its links cannot know which of the two groups has failed, so it tries
// both.
func (m *Machine) prefersSample(now time.Time) bool {
	if m.Whole(now) {
		return false
	}
	return len(m.active.ids) >= soonActive || m.cfg.Random.IntN(2) == 0
}

// moveToFront moves the preferred elements to the front, and keeps their order.
func moveToFront(indexes []int, preferred func(int) bool) {
	front := 0
	for k, i := range indexes {
		if preferred(i) {
			indexes[front], indexes[k] = i, indexes[front]
			front++
		}
	}
}

// shuffleActive periodically drops an active peer if all slots are taken and the view is full.
// Otherwise, two sides of a long partition would have no free slot for a link between them.
func (m *Machine) shuffleActive(now time.Time) {
	switch {
	case len(m.active.ids) > m.maxActive(): // it has become quiet
		m.dropRandomLink(now)
	case len(m.active.ids) < MaxActive || !m.view.Full():
	case m.active.nextShuffle.IsZero():
		m.active.nextShuffle = now.Add(jittered(m.cfg.Random, shuffleEvery))
	case !now.Before(m.active.nextShuffle):
		m.active.nextShuffle = now.Add(jittered(m.cfg.Random, shuffleEvery))
		m.dropRandomLink(now)
	}
}
