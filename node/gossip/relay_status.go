package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/view"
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

func (m *Machine) relayStatus(now time.Time) RelayStatus {
	s := RelayStatus{Use: m.cfg.Relay.Use, Pending: m.RelaysPending(now), Error: m.relays.tooLarge}
	s.Starting = s.Pending && !m.reach.settled && m.seemsHidden()
	if t := m.reach.failed; t != nil {
		s.Needed = true
		s.Witness = t.peer
		s.WitnessName = t.name
		s.Failures = t.failures
	}
	if s.Error != "" {
		return s
	}
	for _, l := range m.relays.working() {
		if e := m.view.Get(l.record.ID); e != nil && e.State == view.Dead {
			continue
		}
		s.Relays = append(s.Relays, Relay{
			ID: l.record.ID, Name: l.record.Name, Addresses: m.relayAddresses(l),
			Register: m.registerAddress(l), Throttled: l.throttled(now), Since: l.since,
		})
	}
	if len(s.Relays) < m.wantRelays() {
		s.Error = m.whyNoRelay(now)
	}
	return s
}

// RelaysPending reports whether the node has no relay, but may have one within seconds.
func (m *Machine) RelaysPending(now time.Time) bool {
	switch {
	case m.mode() != pki.Server || m.left || len(m.cfg.Relay.Use) == 0 || len(m.relays.announced) > 0 || m.relays.tooLarge != "":
		return false
	case len(m.relays.links) > 0: // retries do not count
		return slices.ContainsFunc(m.relays.links, func(l *relayLink) bool { return l.up() || m.peerState(l.record.ID).relay.delay == 0 })
	case len(m.active.ids) == 0:
		return m.Isolated() && now.Sub(m.reach.started) < CallTimeout
	}
	return !m.reach.decided && !m.reach.called && m.reach.retry < reachConfirm
}

// seemsHidden reports whether a peer has failed to connect, or peers see the node only at IP addresses
// that it does not advertise, as they do behind NAT.
func (m *Machine) seemsHidden() bool {
	if m.reach.failed != nil || slices.ContainsFunc(m.reach.trials, func(t *trial) bool { return len(t.failures) > 0 }) {
		return true
	}
	observed := m.observedHosts()
	return len(observed) > 0 && !slices.ContainsFunc(m.ownRecord.Addresses, func(address string) bool {
		ip, isIP := ipOf(address)
		return !isIP || slices.Contains(observed, ip.String())
	})
}
