package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/reason"
)

// EnableRelayAdvice explains how to let a node whose relay.use is empty take relays.
const EnableRelayAdvice = "to use a relay, run g2g config set relay.use auto"

const (
	thisNode       = "this node"
	maxNamedRelays = 3 // in one finding
)

// RelayName returns the name of a relay, or its address if the name is unknown. It returns "" for nil.
func RelayName(r *adminpb.Relay) string {
	if r.GetName() == "" && len(r.GetAddresses()) > 0 {
		return r.GetAddresses()[0]
	}
	return r.GetName()
}

// Direct reports whether the node reaches a live peer without a relay. Via is also unset for a peer
// that the node has never called, but such a peer is not active and has no RTT.
func Direct(p *adminpb.Peer) bool {
	return p.GetState() == "alive" && !p.GetUnreachable() && p.GetVia() == nil && (p.GetActive() || p.LatencyMs != nil)
}

// RateAdvice explains how to raise the rate limit of other nodes, whose current limit is unknown.
func RateAdvice(relays ...string) string {
	return "on " + listRelays(relays) + ", run g2g config set relay.rate RATE " +
		"(g2g status there suggests a rate; 0 removes the limit)"
}

// listRelays joins names for a sentence, as in "a, b and c". It only counts those beyond maxNamedRelays.
func listRelays(names []string) string {
	if len(names) > maxNamedRelays {
		return JoinFirst(names, maxNamedRelays)
	}
	if last := len(names) - 1; last > 0 {
		return strings.Join(names[:last], ", ") + " and " + names[last]
	}
	return strings.Join(names, "")
}

// orProxy returns advice to check the outbound proxy if the node's latest failed connection failed there.
// Otherwise it returns the given advice.
func (d *diagnosis) orProxy(advice string) string {
	var latest *adminpb.DialFailure
	for _, p := range d.snapshot.GetPeers() {
		for _, f := range p.GetDialFailures() {
			if f.GetTimeMs() >= latest.GetTimeMs() {
				latest = f
			}
		}
	}
	if reason.Proxy.Explains(reason.Code(latest.GetReason()), latest.GetError()) {
		return "check the proxy and the setting " + latest.GetError()
	}
	return advice
}

// inbound reports a node that peers can reach neither directly nor through a relay. The node's own
// addresses are expected to fail while it has a relay.
func (d *diagnosis) inbound() {
	r := d.self.GetRelay()
	if d.local.Connecting {
		d.add(Connecting, "it is looking for a relay", "wait a few seconds")
	}
	if r.GetPending() || len(r.GetRelays()) > 0 {
		return
	}

	relaysEnabled, auto := len(r.GetUse()) > 0, slices.Contains(r.GetUse(), "auto")
	directAdvice := "check that " + cmp.Or(strings.Join(d.self.GetAdvertised(), " or "), "an advertised address") +
		" leads to this node (gossip.advertise), and that no firewall blocks it"
	cause := r.GetError() // why the node has no relay
	relayAdvice := "to use a relay, run a member that all peers can reach, with relay.offer enabled"
	switch {
	case !relaysEnabled:
		cause, relayAdvice = "relay.use is empty", EnableRelayAdvice
	case !auto:
		relayAdvice = "check that the members in relay.use are running and reachable, with relay.offer enabled"
	}
	advice := directAdvice + "; " + relayAdvice
	if down := d.downRelays(); relaysEnabled && len(down) > 0 {
		advice = "start the relay " + listRelays(down) + "; if it runs at a new address, pass that or its DNS name to g2g seeds add; " +
			"otherwise, " + advice
	}

	switch {
	case d.local.InboundError != "":
		detail := d.local.InboundError
		if cause != "" {
			detail += "; no relay: " + cause
		}
		d.add(Unreachable, detail, d.orProxy(advice))
	case !relaysEnabled: // the operator may mean to keep some peers out
	case r.GetNeeded():
		detail := cmp.Or(r.GetWitnessName(), "a peer") + " cannot connect to it"
		if failures := r.GetFailures(); len(failures) > 0 {
			detail += " (" + failures[0].GetAddress() + ": " + failures[0].GetError() + ")"
		}
		if cause != "" {
			detail += "; " + cause
		}
		d.add(NoRelay, detail, d.orProxy(advice))
	case !auto && cause != "":
		d.add(NoRelay, cause, relayAdvice)
	}
}

// downRelays returns the names of the peers that offered to relay, if all of them are dead or have left. Most servers
// offer that, so the loss of one explains nothing while another runs.
func (d *diagnosis) downRelays() (names []string) {
	for _, p := range d.snapshot.GetPeers() {
		switch state := p.GetState(); {
		case !p.GetOffersRelay(), state == "evicted":
		case state == "dead", state == "left":
			names = append(names, p.GetName())
		default:
			return nil
		}
	}
	return names
}

// throttling reports the relays whose rate limit affects this node as a relay, a relayed member or a
// caller. The detail names the setting and the nodes, because g2g top does not show advice.
func (d *diagnosis) throttling() {
	relaying := d.self.GetRelay().GetRelaying()
	selfThrottles := relaying.GetThrottled()
	var otherRelays []string
	addIfThrottled := func(r *adminpb.Relay) {
		switch name := RelayName(r); {
		case !r.GetThrottled():
		case r.GetId() != "" && r.GetId() == d.self.GetId():
			// The relay is this node, whose own state in selfThrottles is more recent than r.
		case !slices.Contains(otherRelays, name):
			otherRelays = append(otherRelays, name)
		}
	}

	for _, r := range d.self.GetRelay().GetRelays() {
		addIfThrottled(r)
	}
	for _, p := range d.snapshot.GetPeers() {
		if p.GetState() == "alive" || p.GetState() == "late" {
			addIfThrottled(p.GetVia())
		}
	}

	var names, advice []string
	if selfThrottles {
		names = append(names, thisNode)
		advice = append(advice, "on this node, run g2g config set relay.rate "+higherRate(relaying.GetLimit())+
			" (per second; 0 removes the limit)")
	}
	if len(otherRelays) > 0 {
		names = append(names, otherRelays...)
		advice = append(advice, RateAdvice(otherRelays...))
	}

	if len(names) > 0 {
		d.add(RelayThrottled, "raise relay.rate on "+listRelays(names), strings.Join(advice, "; "))
	}
}

// higherRate returns a value for relay.rate that is four times limit, in whole MiB and at least 4 MiB. If
// that would exceed the highest valid rate, it returns "0", which removes the limit.
func higherRate(limit uint64) string {
	const mib, maxRate = 1 << 20, 1 << 40
	if limit > maxRate/4 {
		return "0"
	}
	return fmt.Sprintf("%dMiB", max(4, (4*limit+mib-1)/mib))
}
