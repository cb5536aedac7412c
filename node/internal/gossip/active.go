package gossip

import (
	"slices"
	"time"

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

// linkConfirmed records from an exchange response whether the link is mutual.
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
