package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// relayExtraTime is the extra time that a relayed peer has to answer. A new connection waits for
// the peer's own address and perhaps for a failed relay, and then needs two more round trips.
const relayExtraTime = time.Second

// relaySearch is how long a new member may take to notice that it needs a relay, and to announce one.
const relaySearch = 15 * time.Second

// maxPinnedEdges limits the edges that a relay keeps in its view, so that pins remain for services.
const maxPinnedEdges = MaxPinned / 4

// relayed reports whether a peer has relays, had them recently, or has lost them without becoming
// reachable. A refused or closed connection then says nothing about the peer, because the relay may have failed.
func (rc *reachability) relayed(now time.Time, id pki.ID) bool {
	e := rc.view.Get(id)
	if e == nil {
		return false
	}
	var changed time.Time
	if p := rc.peers[id]; p != nil {
		changed = p.relayed
	}
	stillHidden := !changed.IsZero() && !e.OffersRelay // by default, a node offers to relay again once it is reachable
	return len(e.Relays) > 0 || now.Sub(changed) < relayMemory || stillHidden
}

// mayLackRelay reports whether a peer may be running although nothing can connect to it: it has lost its
// relays, they have all failed, or it is new and may not have noticed yet that it needs one.
func (rc *reachability) mayLackRelay(now time.Time, id pki.ID) bool {
	e := rc.view.Get(id)
	switch {
	case e == nil:
		return false
	case len(e.Relays) > 0:
		return !slices.ContainsFunc(e.Relays, func(r view.Relay) bool { return rc.liveRelay(r.Address) != nil })
	}
	newAndUnanswered := e.Direct.Answered.IsZero() && now.Sub(e.FirstSeen) < relaySearch
	return rc.relayed(now, id) || newAndUnanswered
}

// relaysChanged handles a peer's new member record, given the relays in the previous one. It reports
// whether their addresses differ.
func (rc *reachability) relaysChanged(now time.Time, e *view.Entry, before []view.Relay) bool {
	if len(before) == 0 && len(e.Relays) > 0 && rc.otherFamily(e) {
		rc.doubtReach(e.ID)
	}
	if slices.EqualFunc(before, e.Relays, func(a, b view.Relay) bool { return a.Address == b.Address }) {
		return false
	}
	p := rc.peers.of(e.ID)
	p.relayed = now
	p.followed = false
	return true
}

// relaysOf returns the relays in a peer's member record.
func (rc *reachability) relaysOf(id pki.ID) []view.Relay {
	if e := rc.view.Get(id); e != nil {
		return e.Relays
	}
	return nil
}

// addEdge records that a member has taken this node as its relay. It reports whether to pin that member.
func (rc *reachability) addEdge(edge *view.MemberRecord) (pin bool) {
	rc.removeEdge(edge.ID)
	rc.relays.edges = append(rc.relays.edges, edge)
	return len(rc.relays.edges) <= maxPinnedEdges
}

func (rc *reachability) removeEdge(id pki.ID) {
	rc.relays.edges = slices.DeleteFunc(rc.relays.edges, func(c *view.MemberRecord) bool { return c.ID == id })
}

// duePins returns this node's relays and its first edges, if it is time to pin them in a partial view again.
func (rc *reachability) duePins(now time.Time) []*view.MemberRecord {
	if now.Before(rc.relays.nextPin) || rc.host.Whole(now) {
		return nil
	}
	rc.relays.nextPin = now.Add(PinLife / 4)
	return append(rc.wantedRelays(), rc.relays.edges[:min(len(rc.relays.edges), maxPinnedEdges)]...)
}

// relayName returns the name of the relay at an address, or the address if it is not in the view.
func (rc *reachability) relayName(address string) string {
	if relay := rc.liveRelay(address); relay != nil {
		return relay.Name
	}
	return address
}

// liveRelay returns the member record of the running relay at an address, or nil if the view has none.
func (rc *reachability) liveRelay(address string) *view.MemberRecord {
	if slices.Contains(rc.host.MemberRecord().Addresses, address) {
		return rc.host.MemberRecord()
	}
	for _, e := range rc.view.Entries() {
		if e.OffersRelay && !e.State.Fallen() && slices.Contains(e.Addresses, address) {
			return e.MemberRecord
		}
	}
	return nil
}
