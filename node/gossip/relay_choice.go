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
	for _, e := range m.view.Entries() {
		if !m.mayRelay(now, e) {
			continue
		}
		if rank := m.rankRelay(e, need); len(best) == 0 || rank > bestRank {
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
	if !m.cfg.Relay.auto() || m.isWitness(e) {
		return true
	}
	if witness := m.view.Get(m.reach.failed.peer); witness != nil && m.otherFamily(witness) &&
		familiesOf(e.Addresses)&familiesOf(witness.Addresses) == 0 {
		return false // the witness could not connect to it either
	}
	// A neighbor that can call this node is behind the same NAT.
	return m.peerState(e.ID).called.IsZero() ||
		slices.ContainsFunc(e.Addresses, func(a string) bool { return view.IsPublic(a) || !sameSubnet(a, m.ownRecord.Addresses) })
}

func (m *Machine) isWitness(e *view.Entry) bool {
	return m.reach.failed != nil && m.reach.failed.peer == e.ID
}

// rankRelay returns a number that is higher for a better candidate. Need is the IP version that some
// peer has and this node lacks, if there is one.
func (m *Machine) rankRelay(e *view.Entry, need families) (rank int) {
	public := slices.ContainsFunc(e.Addresses, view.IsPublic)
	apart := !slices.ContainsFunc(m.relays.links, func(l *relayLink) bool {
		return sameSubnet(relayAddresses(l.record, l.Dialed)[0], e.Addresses)
	})
	for _, good := range []bool{familiesOf(e.Addresses)&need != 0, public, !public && m.isWitness(e), apart} {
		if rank *= 2; good {
			rank++
		}
	}
	return rank
}

// relayAddresses returns the one or two addresses of a relay that callers should dial. It prefers
// public ones, then the one that this node dialed, and a second IP version.
func relayAddresses(relay *view.Contact, dialed string) []string {
	rank := func(address string) (rank int) {
		if !view.IsPublic(address) {
			rank += 2
		}
		if address != dialed {
			rank++
		}
		return rank
	}
	all := slices.Clone(relay.Addresses)
	slices.SortStableFunc(all, func(a, b string) int { return cmp.Compare(rank(a), rank(b)) })
	second := slices.IndexFunc(all, func(a string) bool { return familyOf(a) != familyOf(all[0]) })
	if second < 0 && all[0] != dialed {
		second = slices.Index(all, dialed)
	}
	if second < 0 {
		return all[:1]
	}
	return []string{all[0], all[second]}
}

// whyNoRelay explains why the node has fewer relays than it wants.
func (m *Machine) whyNoRelay(now time.Time) string {
	var reasons []string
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
