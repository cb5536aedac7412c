package gossip

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// relayLatencySlack is the least by which a relay's latency may exceed the lowest.
const relayLatencySlack = 5 * time.Millisecond

// chooseRelay returns the next relay to take, or nil if there is no candidate.
func (m *Machine) chooseRelay(now time.Time) *view.Entry {
	var best []*view.Entry
	var bestRank int
	var need families
	if e := m.otherFamilyPeer(); e != nil {
		need = familiesOf(e.Addresses)
	}
	unserved := m.unserved(now)
	for _, e := range m.view.Entries() {
		if !m.mayRelay(now, e) {
			continue
		}
		if rank := m.rankRelay(e, need, unserved); len(best) == 0 || rank > bestRank {
			best, bestRank = []*view.Entry{e}, rank
		} else if rank == bestRank {
			best = append(best, e)
		}
	}
	if len(best) == 0 {
		return nil
	}
	// Drawing from the near ones spreads a site's members over several relays.
	latency := func(e *view.Entry) time.Duration {
		return cmp.Or(m.distances.Estimate(now, e).Distance, time.Hour)
	}
	lowest := latency(slices.MinFunc(best, func(a, b *view.Entry) int { return cmp.Compare(latency(a), latency(b)) }))
	best = slices.DeleteFunc(best, func(e *view.Entry) bool { return latency(e) > max(2*lowest, lowest+relayLatencySlack) })
	return best[m.cfg.Random.IntN(len(best))]
}

// mayRelay reports whether a peer is a candidate.
func (m *Machine) mayRelay(now time.Time, e *view.Entry) bool {
	if !e.OffersRelay || e.State != view.Alive || e.Unreachable || m.relays.find(e.ID) != nil ||
		now.Before(m.peerState(e.ID).relay.next) || !m.cfg.Relay.allows(e.Contact) {
		return false
	}
	if !m.cfg.Relay.auto() {
		return true
	}
	yes, open := m.reachers(now, e.Contact)
	if now.Before(m.reach.resume) {
		open = 0
	} else if len(e.Relays) > 0 { // some peer cannot reach it, so it is a last resort
		open &^= m.served(now, nil)
	}
	return m.improves(now, yes|open)
}

// rankRelay returns a number that is higher for a candidate to try earlier. Need is the IP version that
// some peer has and this node lacks, if there is one.
func (m *Machine) rankRelay(e *view.Entry, need families, unserved []*view.Entry) int {
	public := slices.ContainsFunc(e.Addresses, view.IsPublic)
	caller := m.callersThat(func(c *view.Entry) bool { return c == e }) != 0
	sure := m.reach.pause > 0 && // a guess has failed
		slices.ContainsFunc(unserved, func(c *view.Entry) bool { return c == e || relaysFor(e, c) })
	apart := !slices.ContainsFunc(m.relays.links, func(l *relayLink) bool { return sameSubnet(m.relayAddresses(l)[0], e.Addresses) })
	hasNeededFamily := familiesOf(e.Addresses)&need != 0
	direct := len(e.Relays) == 0
	return rankBy(sure, hasNeededFamily, direct, public, !public && caller, apart)
}

// rankBy returns a number in which each criterion outweighs all later ones together.
func rankBy(criteria ...bool) (rank int) {
	for _, met := range criteria {
		rank *= 2
		if met {
			rank++
		}
	}
	return rank
}

// rankAddresses sorts a relay's addresses: those that callers have reached, public ones, and then the
// one that this node dialed.
func rankAddresses(relay *view.Contact, dialed string, reached []string) []string {
	rank := func(address string) int {
		return rankBy(slices.Contains(reached, address), view.IsPublic(address), address == dialed)
	}
	return slices.SortedStableFunc(slices.Values(relay.Addresses), func(a, b string) int { return rank(b) - rank(a) })
}

// relayAddresses returns the addresses of a relay that callers should dial: the best one, one that may
// serve other callers or that this node dialed, and the relay's first, which its own site uses.
func (m *Machine) relayAddresses(l *relayLink) []string {
	reached := lists.Map(m.reach.callers, func(c *caller) string { return c.verdicts[l.record.ID].address })
	all := rankAddresses(l.record, l.Dialed, reached)
	second := slices.IndexFunc(all, func(a string) bool {
		best := all[0]
		usefulPublic := view.IsPublic(a) && (a == l.Dialed || !view.IsPublic(best))
		servesOthers := slices.Contains(reached, a) || familyOf(a) != familyOf(best) || usefulPublic
		return a != best && servesOthers
	})
	if second < 0 && all[0] != l.Dialed {
		second = slices.Index(all, l.Dialed)
	}
	list := slices.Compact([]string{all[0], all[max(second, 0)]})
	if !slices.Contains(list, l.record.Addresses[0]) {
		list = append(list, l.record.Addresses[0])
	}
	return list
}

// whyNoRelay explains why the node has fewer relays than it wants.
func (m *Machine) whyNoRelay(now time.Time) string {
	var reasons []string
	for _, c := range m.reach.callers {
		if e := m.view.Get(c.id); len(c.verdicts) > 0 && slices.Contains(m.unserved(now), e) && askable(e) {
			reasons = append(reasons, e.Name+" can connect neither to this node nor to the relays that it has tried")
		}
	}
	for _, e := range m.view.Entries() {
		if a := m.peerStates[e.ID]; a != nil && m.failedAsRelay(now, e.ID, a) && !e.State.Fallen() && m.cfg.Relay.allows(e.Contact) {
			reasons = append(reasons, e.Name+": "+a.relay.reason)
		} else if e.OffersRelay && (e.State == view.Dead || e.State == view.Left) && m.cfg.Relay.auto() {
			reasons = append(reasons, "relay "+e.Name+" is down")
		}
	}
	if !m.cfg.Relay.auto() {
		for _, use := range m.cfg.Relay.Use {
			if reason := m.whyNotNamed(use); reason != "" {
				reasons = append(reasons, fmt.Sprintf("%s in relay.use %s", use, reason))
			}
		}
	}
	if len(reasons) == 0 {
		return "no other reachable member offers to relay"
	}
	return strings.Join(reasons[:min(len(reasons), 4)], "; ")
}

// failedAsRelay reports whether the node is waiting to try a relay again, or is doing so now.
func (m *Machine) failedAsRelay(now time.Time, id pki.ID, a *peerState) bool {
	if l := m.relays.find(id); l != nil {
		return !l.up() && a.relay.reason != ""
	}
	return now.Before(a.relay.next.Add(2 * checkInterval))
}

func (m *Machine) whyNotNamed(use string) string {
	if names(use, m.ownRecord) {
		return "is this node"
	}
	switch e := m.namedRelay(use); {
	case e == nil:
		return "is not a live member"
	case !e.OffersRelay:
		return "does not offer to relay"
	case e.Unreachable:
		return "is unreachable"
	}
	return ""
}

// namedRelay returns the live peer that an entry of relay.use names, or nil.
func (m *Machine) namedRelay(use string) *view.Entry {
	return lists.Find(m.view.Entries(), func(e *view.Entry) bool { return e.State == view.Alive && names(use, e.Contact) })
}

// MissingRelays returns the entries of relay.use that the driver should look up beyond the view.
func (m *Machine) MissingRelays(now time.Time) []string {
	if m.cfg.Relay.auto() || len(m.relays.links) >= m.wantRelays() || m.Whole(now) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(m.cfg.Relay.Use), func(use string) bool {
		return m.namedRelay(use) != nil || names(use, m.ownRecord)
	})
}
