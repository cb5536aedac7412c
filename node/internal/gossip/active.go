package gossip

import (
	"cmp"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/liveness"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// Active reports whether id is an active peer.
func (m *Machine) Active(id pki.ID) bool {
	_, ok := m.active.find(id)
	return ok
}

// A link caches the lookups for an active peer.
type link struct {
	state *peerState  // valid while the peer is active
	entry *view.Entry // from the latest lookup
	drawn bool        // a client has found it by a random walk
}

// activePeers holds the active peers and the state of seeking more.
type activePeers struct {
	ids    []pki.ID // sorted
	links  []link   // parallel to ids
	inTurn bool     // the last regular exchange went to the longest-waiting peer

	candidates   []pki.ID  // peers to join next
	drawnAt      time.Time // when they were drawn
	nextTopUp    time.Time // when more than enoughActive are next sought
	nextShuffle  time.Time // when shuffleActive next drops a peer
	nextUrgent   time.Time // when an urgent join may next displace one
	nextDisplace time.Time // when a member may next displace a peer from a full view
}

func (p *activePeers) find(id pki.ID) (int, bool) {
	return slices.BinarySearchFunc(p.ids, id, pki.ID.Compare)
}

// linked returns the view's entry for the active peer at index i, or nil.
func (m *Machine) linked(i int) *view.Entry {
	l := &m.active.links[i]
	l.entry = m.view.Still(l.entry)
	if l.entry == nil {
		l.entry = m.view.Get(m.active.ids[i])
	}
	return l.entry
}

// activate makes id an active peer, unless it is one already. It neither checks for a free slot nor notifies the peer.
func (m *Machine) activate(id pki.ID) {
	i, ok := m.active.find(id)
	if ok {
		return
	}
	state := m.peerState(id)
	state.mutual = false
	state.data.current = false
	m.reach.noteLink(id)
	m.active.ids = slices.Insert(m.active.ids, i, id)
	m.active.links = slices.Insert(m.active.links, i, link{state: state})
	m.effects.Links = true
	if e := m.view.Get(id); e != nil {
		e.Active = true
	}
}

// deactivate removes id from the active peers. Unlike dropLink, it does not notify the peer.
func (m *Machine) deactivate(id pki.ID) {
	i, ok := m.active.find(id)
	if !ok {
		return
	}
	m.active.ids = slices.Delete(m.active.ids, i, i+1)
	m.active.links = slices.Delete(m.active.links, i, i+1)
	m.effects.Links = true
	if e := m.view.Get(id); e != nil {
		e.Active = false
	}
}

// pruneLinks deactivates peers that are not in the view, such as one that never sent a heartbeat.
func (m *Machine) pruneLinks() {
	for i := len(m.active.ids) - 1; i >= 0; i-- {
		if m.linked(i) == nil {
			m.deactivate(m.active.ids[i])
		}
	}
}

// suspendLink deactivates a peer that does not respond. That peer may still consider the link
// active.
func (m *Machine) suspendLink(e *view.Entry) {
	if m.Active(e.ID) {
		m.peerState(e.ID).lost = e.Incarnation
		e.Sampled = false // the network relies on a member's active peers to report its death
	}
	m.deactivate(e.ID)
}

// unresolvedLinks returns the suspended peers whose fate is still open: they have not answered, are not dead, and have
// sent no heartbeat that shows them to be merely unreachable. They are still listed as running, so a verdict on the
// active peers must include them. Otherwise, a failed call would turn that verdict into a success.
func (m *Machine) unresolvedLinks() (ids []pki.ID) {
	for _, e := range m.view.Entries() {
		if !e.Unreachable || !liveness.Monitored(e) || liveness.OneWay(e) {
			continue
		}

		state := m.peerStates[e.ID]
		if state != nil && state.lost != 0 && !m.Active(e.ID) {
			ids = append(ids, e.ID)
		}
	}
	return ids
}

// resumeLink reactivates a suspended peer that responds again. If no slot is free, it notifies the peer that the link
// is dropped. It does neither if the peer has restarted, because that peer knows nothing of the link.
func (m *Machine) resumeLink(now time.Time, e *view.Entry) {
	state := m.peerStates[e.ID]
	if state == nil || state.lost == 0 {
		return
	}
	restarted := state.lost != e.Incarnation
	state.lost = 0
	bothServers := e.Mode == pki.Server && m.mode() == pki.Server
	switch {
	case restarted || !bothServers || e.State.Fallen() || m.Active(e.ID):
	case len(m.active.ids) < MaxActive:
		m.activate(e.ID)
		m.scheduleExchange(now, e.ID)
	default:
		m.dropLink(now, e.ID)
	}
}

// dropLink deactivates a peer and notifies it, so that it does not keep a one-way link.
func (m *Machine) dropLink(now time.Time, id pki.ID) {
	m.deactivate(id)
	m.send(now, id, PushRequest{Parted: true})
}

// dropRandomLink drops one of the active peers. There must be one.
func (m *Machine) dropRandomLink(now time.Time) {
	m.dropLink(now, m.active.ids[m.cfg.Random.IntN(len(m.active.ids))])
}

// linkDropped handles a peer's notification that it dropped the link, and backs off from that peer.
func (m *Machine) linkDropped(now time.Time, from pki.ID) {
	if !m.Active(from) || m.mode() != pki.Server {
		return
	}
	m.deactivate(from)
	m.peerState(from).next = now.Add(jittered(m.cfg.Random, lastRetry))
	if len(m.active.ids) < soonActive {
		m.seekActive(now)
	}
}

// linkClaimed handles a peer's claim that this node is its active peer, and reports whether to refuse the claim. A
// peer that is not in the view is refused, and must join again. A peer that is unreachable, or not yet considered
// recovered, keeps its link because it may have no other. An unreachable peer is also probed at once, as the path to
// it may work again.
func (m *Machine) linkClaimed(now time.Time, from pki.ID) (refused bool) {
	e := m.view.Get(from)
	switch {
	case m.mode() != pki.Server:
		return false
	case e == nil:
		return true
	case e.Mode != pki.Server || e.State.Fallen():
		return false
	case e.Unreachable:
		m.probeCaller(now, e)
		return false
	}
	refused = !m.admitActive(now, from, false)
	m.peerState(from).mutual = !refused
	return refused
}

// linkConfirmed records from an exchange response whether the link is mutual. Over a one-sided link, one node would
// send updates only when asked, and failures would take longer to detect.
func (m *Machine) linkConfirmed(now time.Time, id pki.ID, resp ExchangeResponse) {
	m.peerState(id).mutual = !resp.Passive
	switch {
	case !resp.Passive:
	case m.mode() == pki.Client: // a server refuses a client's claim only if it does not list that client
		m.rejoin(now, id)
	default:
		m.linkDropped(now, id)
	}
}

// probeCaller probes an unreachable peer that has called this node, at most once per probeSpacing.
func (m *Machine) probeCaller(now time.Time, e *view.Entry) {
	if state := m.peerState(e.ID); liveness.Monitored(e) && !state.joining && now.Sub(state.callerProbed) >= probeSpacing {
		state.callerProbed = now
		m.sendProbe(now, e)
	}
}

// The rest of this file chooses the peers that a node asks to become active.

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
