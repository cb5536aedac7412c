package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// RelayStatus describes a node's use of relays.
type RelayStatus struct {
	Use []string // the relay.use setting

	// Pending means that the node is still finding out whether it needs relays, or is connecting to
	// its first one.
	Pending bool

	// Starting means that the node has been pending since it started, and that peers probably cannot
	// call it yet.
	Starting bool

	// Needed means that a peer cannot connect to this node. The peer is Witness, and Failures has its
	// error for each address.
	Needed      bool
	Witness     pki.ID
	WitnessName string
	Failures    []DialFailure

	Relays []Relay // the relays in use, at most two
	Error  string  // why there are fewer relays than wanted; empty if the node wants no more
}

// A DialFailure is the reason why an address could not be reached.
type DialFailure struct{ Address, Error string }

// A Relay is a member that passes connections on to this node.
type Relay struct {
	ID        pki.ID
	Name      string
	Addresses []string // the gossip addresses that this node's member record lists for it
	Register  string   // the address of its registration port, for tokens
	Throttled bool     // its rate limit is delaying this node's connections
	Since     time.Time
}

// relayStatus describes this node's use of relays, for a snapshot.
func (rc *reachability) relayStatus(now time.Time) RelayStatus {
	s := RelayStatus{Use: rc.cfg.Relay.Use, Pending: rc.relaysPending(now), Error: rc.relays.tooLarge}
	s.Starting = s.Pending && !rc.test.settled && rc.seemsHidden()
	if t := rc.test.failed; t != nil {
		s.Needed = true
		s.Witness = t.peer
		s.WitnessName = t.name
		s.Failures = t.failures
	}
	if s.Error != "" {
		return s
	}

	for _, l := range rc.relays.working() {
		if e := rc.view.Get(l.record.ID); e != nil && e.State == view.Dead {
			continue
		}
		s.Relays = append(s.Relays, Relay{
			ID: l.record.ID, Name: l.record.Name, Addresses: rc.relayAddresses(l),
			Register: rc.registerAddress(l), Throttled: l.throttled(now), Since: l.since,
		})
	}

	if len(s.Relays) < rc.wantRelays() {
		s.Error = rc.whyNoRelay(now)
	}
	return s
}

// relaysPending reports whether the node has no relay, but may have one within seconds.
func (rc *reachability) relaysPending(now time.Time) bool {
	switch {
	case rc.mode() != pki.Server || rc.host.hasLeft() || len(rc.cfg.Relay.Use) == 0 || len(rc.relays.announced) > 0 || rc.relays.tooLarge != "":
		return false
	case len(rc.relays.links) > 0: // retries do not count
		return slices.ContainsFunc(rc.relays.links, func(l *relayLink) bool { return l.up() || rc.peers.of(l.record.ID).relay.delay == 0 })
	case len(rc.host.ActivePeers()) == 0:
		return rc.host.Isolated() && now.Sub(rc.test.started) < CallTimeout
	}
	return !rc.test.decided && !rc.test.called && rc.test.retry < reachConfirm
}

// seemsHidden reports whether a peer has failed to connect, or peers see the node only at IP addresses
// that it does not advertise, as they do behind NAT.
func (rc *reachability) seemsHidden() bool {
	if rc.test.failed != nil || slices.ContainsFunc(rc.test.trials, func(t *trial) bool { return len(t.failures) > 0 }) {
		return true
	}
	observed := rc.observedHosts()
	return len(observed) > 0 && !slices.ContainsFunc(rc.host.MemberRecord().Addresses, func(address string) bool {
		ip, isIP := ipOf(address)
		return !isIP || slices.Contains(observed, ip.String())
	})
}
