package gossip

import (
	"net/netip"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

const (
	maxObserved  = 8  // hosts
	maxObservers = 16 // per host
	reachAgain   = time.Minute
)

// ownAddresses tracks where this node may be reachable. The advertised ones are in cfg.Addresses.
type ownAddresses struct {
	base     []string // as configured
	observed []observation
	inbound  inboundCheck
}

// observation is a host at which peers saw this node.
type observation struct {
	host      string
	observers []pki.ID
	tried     time.Time // when a peer was last asked to dial back
	asked     bool
	reported  bool // an event has reported that no peer could connect
}

// observe records the host that a peer saw on a connection from this node. Connections through a
// seed address do not count. If the list is full, the host with the fewest observers is dropped.
func (m *Machine) observe(observer pki.ID, host string) {
	if host == "" {
		return
	}
	i := slices.IndexFunc(m.addresses.observed, func(o observation) bool { return o.host == host })
	if i < 0 {
		if len(m.addresses.observed) == maxObserved {
			m.dropObservation()
		}
		m.addresses.observed = append(m.addresses.observed, observation{host: host})
		i = len(m.addresses.observed) - 1
	}
	o := &m.addresses.observed[i]
	if !slices.Contains(o.observers, observer) && len(o.observers) < maxObservers {
		o.observers = append(o.observers, observer)
	}
}

func (m *Machine) dropObservation() {
	least := 0
	for i, o := range m.addresses.observed {
		if len(o.observers) < len(m.addresses.observed[least].observers) {
			least = i
		}
	}
	m.addresses.observed = slices.Delete(m.addresses.observed, least, least+1)
}

func (m *Machine) observedHosts() []string {
	return lists.Map(m.addresses.observed, func(o observation) string { return o.host })
}

// verifyObserved asks peers to dial this node. It tests the advertised addresses if no peer calls,
// and it tests a host at which peers see this node before advertising it. Two peers must have seen
// that host, unless only one can: a peer that is called through its relay does not see it.
func (m *Machine) verifyObserved(now time.Time) {
	m.checkInbound(now)
	if !m.cfg.Observe || m.mode() != pki.Server || len(m.active.ids) == 0 || len(m.cfg.Addresses) == 0 {
		return
	}
	for i := range m.addresses.observed {
		o := &m.addresses.observed[i]
		address, ok := m.candidate(o.host)
		if !ok || o.asked || len(o.observers) < min(2, len(m.active.ids)-len(m.relayedPeers())) || now.Sub(o.tried) < reachAgain {
			continue
		}
		o.tried, o.asked = now, true
		m.send(now, m.active.ids[m.cfg.Random.IntN(len(m.active.ids))], ReachRequest{Address: address})
		return
	}
}

// candidate returns this node's address at a host, and false if that is already advertised or
// cannot be used by peers.
func (m *Machine) candidate(host string) (string, bool) {
	ip, err := netip.ParseAddr(host)
	own, err2 := netip.ParseAddrPort(m.cfg.Addresses[0])
	if err != nil || err2 != nil || ip.IsLoopback() || ip.IsLinkLocalUnicast() || len(m.cfg.Addresses) >= view.MaxAddresses {
		return "", false
	}
	address := netip.AddrPortFrom(ip, own.Port()).String()
	return address, !slices.Contains(m.cfg.Addresses, address)
}

// dialedBack passes a peer's attempt to dial this node to the test that asked for it.
func (m *Machine) dialedBack(now time.Time, c *call, resp ReachResponse) {
	address, reason := c.req.(ReachRequest).Address, resp.Error
	if c.trial != nil {
		m.trialAnswered(now, c.trial, address, &resp)
		return
	}
	m.inboundTested(now, c.to, address, reason)
	if slices.ContainsFunc(m.addresses.observed, func(o observation) bool {
		candidate, _ := m.candidate(o.host)
		return o.asked && candidate == address
	}) {
		m.reachable(now, address, reason)
	}
}

// reachUnanswered handles a failed request to dial this node. The peer may merely be busy with other
// such requests, so the failure counts neither against the peer nor against the address.
func (m *Machine) reachUnanswered(now time.Time, c *call, address string) {
	if c.trial != nil {
		m.trialAnswered(now, c.trial, address, nil)
		return
	}
	m.inboundUnanswered(address)
	m.reachable(now, address, "no response")
}

// verifyingObserved reports whether a peer is dialing an address that this node may advertise next.
func (m *Machine) verifyingObserved() bool {
	return slices.ContainsFunc(m.addresses.observed, func(o observation) bool {
		_, candidate := m.candidate(o.host)
		return o.asked && candidate
	})
}

// reachable handles a peer's attempt to dial an observed address, and advertises it on success.
func (m *Machine) reachable(now time.Time, address, reason string) {
	for i := range m.addresses.observed {
		o := &m.addresses.observed[i]
		if a, _ := m.candidate(o.host); a != address {
			continue
		}
		o.asked = false
		if reason != "" && !o.reported {
			o.reported = true
			m.emit(KindAddress, Info, pki.ID{},
				"peers see this node at %s, but %s is not advertised because a test connection failed: %s",
				o.host, address, reason)
		}
	}
	if reason != "" || m.left || slices.Contains(m.cfg.Addresses, address) {
		return
	}
	old := m.cfg.Addresses
	m.cfg.Addresses = append(slices.Clone(old), address)
	if err := m.publish(now); err != nil {
		m.cfg.Addresses = old
		m.emit(KindAddress, Error, pki.ID{}, "%v", err)
		return
	}
	m.emit(KindAddress, Info, pki.ID{}, "now advertising %s, which a peer confirmed is reachable", address)
}
