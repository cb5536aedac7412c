package gossip

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// relayLatencySlack is the least by which a relay's latency may exceed the lowest.
const relayLatencySlack = 5 * time.Millisecond

// chooseRelay returns the next relay to take, or nil if there is no candidate.
func (rc *reachability) chooseRelay(now time.Time) *view.Entry {
	var best []*view.Entry
	var bestRank int
	var need families
	if e := rc.otherFamilyPeer(); e != nil {
		need = familiesOf(e.Addresses)
	}

	unserved := rc.unserved(now)
	for _, e := range rc.view.Entries() {
		if !rc.mayRelay(now, e) {
			continue
		}
		if rank := rc.rankRelay(e, need, unserved); len(best) == 0 || rank > bestRank {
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
		return cmp.Or(rc.latencies.Estimate(now, e).RTT, time.Hour)
	}
	lowest := latency(slices.MinFunc(best, func(a, b *view.Entry) int { return cmp.Compare(latency(a), latency(b)) }))
	best = slices.DeleteFunc(best, func(e *view.Entry) bool { return latency(e) > max(2*lowest, lowest+relayLatencySlack) })
	return best[rc.cfg.Random.IntN(len(best))]
}

// mayRelay reports whether a peer is a candidate to relay for this node.
func (rc *reachability) mayRelay(now time.Time, e *view.Entry) bool {
	if !e.OffersRelay || e.State != view.Alive || e.Unreachable || rc.relays.find(e.ID) != nil ||
		now.Before(rc.peers.of(e.ID).relay.next) || !rc.cfg.Relay.allows(e.MemberRecord) {
		return false
	}
	if !rc.cfg.Relay.auto() {
		return true
	}
	reaching, unasked := rc.reachers(now, e.MemberRecord)
	if now.Before(rc.test.resume) {
		unasked = 0 // tests of relays are paused after a failure
	} else if len(e.Relays) > 0 { // some peer cannot reach it, so it is a last resort
		unasked &^= rc.served(now, nil)
	}
	return rc.improves(now, reaching|unasked)
}

// rankRelay returns a number that is higher for a candidate to try earlier. Need is the IP version that
// some peer has and this node lacks, if there is one.
//
// In order of priority, it prefers a candidate that:
//
//  1. Is a caller that reaches none of this node's relays, or a relay of that caller, once a candidate has failed.
//  2. Has the needed IP version.
//  3. Has no relays itself.
//  4. Has a public address or a DNS name, or else is a caller.
//  5. Is outside the subnet of this node's other relay.
func (rc *reachability) rankRelay(e *view.Entry, need families, unserved []*view.Entry) int {
	public := slices.ContainsFunc(e.Addresses, view.IsPublic)
	isCaller := rc.callersThat(func(c *view.Entry) bool { return c == e }) != 0
	surelyReachable := rc.test.pause > 0 && // a caller has failed to reach a relay that was chosen by guess
		slices.ContainsFunc(unserved, func(c *view.Entry) bool { return c == e || relaysFor(e, c) })
	otherSubnet := !slices.ContainsFunc(rc.relays.links, func(l *relayLink) bool {
		return sameSubnet(rc.relayAddresses(l)[0], e.Addresses)
	})
	hasNeededFamily := familiesOf(e.Addresses)&need != 0
	direct := len(e.Relays) == 0
	return rankBy(surelyReachable, hasNeededFamily, direct, public, !public && isCaller, otherSubnet)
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
func rankAddresses(relay *view.MemberRecord, dialed string, reached []string) []string {
	rank := func(address string) int {
		return rankBy(slices.Contains(reached, address), view.IsPublic(address), address == dialed)
	}
	return slices.SortedStableFunc(slices.Values(relay.Addresses), func(a, b string) int { return rank(b) - rank(a) })
}

// relayAddresses returns the addresses of a relay that callers should dial: the best one, one that may
// serve other callers or that this node dialed, and the relay's first, which its own site uses.
func (rc *reachability) relayAddresses(l *relayLink) []string {
	reached := lists.Map(rc.test.callers, func(c *caller) string { return c.verdicts[l.record.ID].address })
	ranked := rankAddresses(l.record, l.Dialed, reached)
	second := slices.IndexFunc(ranked, func(a string) bool {
		best := ranked[0]
		usefulPublic := view.IsPublic(a) && (a == l.Dialed || !view.IsPublic(best))
		servesOthers := slices.Contains(reached, a) || familyOf(a) != familyOf(best) || usefulPublic
		return a != best && servesOthers
	})
	if second < 0 && ranked[0] != l.Dialed {
		second = slices.Index(ranked, l.Dialed)
	}
	list := slices.Compact([]string{ranked[0], ranked[max(second, 0)]})
	if !slices.Contains(list, l.record.Addresses[0]) {
		list = append(list, l.record.Addresses[0])
	}
	return list
}

// whyNoRelay explains why the node has fewer relays than it wants.
func (rc *reachability) whyNoRelay(now time.Time) string {
	var reasons []string
	for _, c := range rc.test.callers {
		if e := rc.view.Get(c.id); len(c.verdicts) > 0 && slices.Contains(rc.unserved(now), e) && askable(e) {
			reasons = append(reasons, e.Name+" can connect neither to this node nor to the relays that it has tried")
		}
	}

	for _, e := range rc.view.Entries() {
		state := rc.peers[e.ID]
		if state != nil && rc.failedAsRelay(now, e.ID, state) && !e.State.Fallen() && rc.cfg.Relay.allows(e.MemberRecord) {
			reasons = append(reasons, e.Name+": "+state.relay.reason)
		} else if e.OffersRelay && (e.State == view.Dead || e.State == view.Left) && rc.cfg.Relay.auto() {
			reasons = append(reasons, "relay "+e.Name+" is down")
		}
	}

	if !rc.cfg.Relay.auto() {
		for _, use := range rc.cfg.Relay.Use {
			if reason := rc.whyNotNamed(use); reason != "" {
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
func (rc *reachability) failedAsRelay(now time.Time, id pki.ID, state *peerReach) bool {
	if l := rc.relays.find(id); l != nil {
		return !l.up() && state.relay.reason != ""
	}
	return now.Before(state.relay.next.Add(2 * checkInterval))
}

// whyNotNamed returns why the member that an entry of relay.use names cannot be a relay, or "" if it can.
func (rc *reachability) whyNotNamed(use string) string {
	if names(use, rc.host.MemberRecord()) {
		return "is this node"
	}
	switch e := rc.namedRelay(use); {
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
func (rc *reachability) namedRelay(use string) *view.Entry {
	return lists.Find(rc.view.Entries(), func(e *view.Entry) bool { return e.State == view.Alive && names(use, e.MemberRecord) })
}

// missingRelays returns the entries of relay.use that the driver should look up beyond the view.
func (rc *reachability) missingRelays(now time.Time) []string {
	if rc.cfg.Relay.auto() || len(rc.relays.links) >= rc.wantRelays() || rc.host.Whole(now) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(rc.cfg.Relay.Use), func(use string) bool {
		return rc.namedRelay(use) != nil || names(use, rc.host.MemberRecord())
	})
}
