package gossip

import (
	"net/netip"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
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

// configure adopts the addresses in new settings, which cfg holds already. It keeps the observed ones
// unless the settings for addresses differ from those in old.
func (rc *reachability) configure(old Settings) {
	if rc.cfg.Observe == old.Observe && slices.Equal(rc.cfg.Addresses, rc.addresses.base) {
		rc.cfg.Addresses = old.Addresses
		return
	}
	rc.addresses.base = rc.cfg.Addresses
	rc.addresses.observed = nil
}

// observe records the host that a peer saw on a connection from this node. Connections through a
// seed address do not count. If the list is full, the host with the fewest observers is dropped.
func (rc *reachability) observe(observer pki.ID, host string) {
	if host == "" {
		return
	}
	i := slices.IndexFunc(rc.addresses.observed, func(o observation) bool { return o.host == host })
	if i < 0 {
		if len(rc.addresses.observed) == maxObserved {
			rc.dropObservation()
		}
		rc.addresses.observed = append(rc.addresses.observed, observation{host: host})
		i = len(rc.addresses.observed) - 1
	}
	o := &rc.addresses.observed[i]
	if !slices.Contains(o.observers, observer) && len(o.observers) < maxObservers {
		o.observers = append(o.observers, observer)
	}
}

// dropObservation removes the host with the fewest observers.
func (rc *reachability) dropObservation() {
	fewest := 0
	for i, o := range rc.addresses.observed {
		if len(o.observers) < len(rc.addresses.observed[fewest].observers) {
			fewest = i
		}
	}
	rc.addresses.observed = slices.Delete(rc.addresses.observed, fewest, fewest+1)
}

func (rc *reachability) observedHosts() []string {
	return lists.Map(rc.addresses.observed, func(o observation) string { return o.host })
}

// verifyObserved asks peers to dial this node. It tests the advertised addresses if no peer calls,
// and it tests a host at which peers see this node before advertising it. Two peers must have seen
// that host. Fewer suffice if fewer active peers can see it: a peer that is called through its relay cannot.
func (rc *reachability) verifyObserved(now time.Time) {
	rc.checkInbound(now)
	if !rc.cfg.Observe || rc.mode() != pki.Server || len(rc.host.ActivePeers()) == 0 || len(rc.cfg.Addresses) == 0 {
		return
	}
	for i := range rc.addresses.observed {
		o := &rc.addresses.observed[i]
		address, ok := rc.candidate(o.host)
		due := ok && !o.asked && now.Sub(o.tried) >= rc.retestPause(reachAgain)
		if !due || len(o.observers) < min(2, len(rc.host.ActivePeers())-len(rc.relayedPeers())) {
			continue
		}

		o.tried = now
		o.asked = true
		rc.host.send(now, rc.observedTester(), ReachRequest{Address: address})
		return
	}
}

// observedTester draws the active peer to ask, which is a quiet one only if all are. There must be an active peer.
func (rc *reachability) observedTester() pki.ID {
	peers := lists.Filter(rc.host.ActivePeers(), func(id pki.ID) bool {
		e := rc.view.Get(id)
		return e == nil || e.QuietPace() == 0
	})
	if len(peers) == 0 {
		peers = rc.host.ActivePeers()
	}
	return peers[rc.cfg.Random.IntN(len(peers))]
}

// candidate returns this node's address at a host, and false if that is already advertised or
// cannot be used by peers.
func (rc *reachability) candidate(host string) (string, bool) {
	ip, hostErr := netip.ParseAddr(host)
	own, ownErr := netip.ParseAddrPort(rc.cfg.Addresses[0])
	if hostErr != nil || ownErr != nil || ip.IsLoopback() || ip.IsLinkLocalUnicast() || len(rc.cfg.Addresses) >= view.MaxAddresses {
		return "", false
	}
	address := netip.AddrPortFrom(ip, own.Port()).String()
	return address, !slices.Contains(rc.cfg.Addresses, address)
}

// dialedBack passes a peer's attempt to dial this node to the test that asked for it.
func (rc *reachability) dialedBack(now time.Time, c *call, resp ReachResponse) {
	address, reason := c.req.(ReachRequest).Address, resp.Error
	if t := rc.requests[c]; t != nil {
		delete(rc.requests, c)
		rc.trialAnswered(now, t, address, &resp)
		return
	}
	rc.inboundTested(now, c.to, address, reason)
	if slices.ContainsFunc(rc.addresses.observed, func(o observation) bool {
		candidate, _ := rc.candidate(o.host)
		return o.asked && candidate == address
	}) {
		rc.observedTested(now, address, reason)
	}
}

// reachUnanswered handles a failed request to dial this node. The peer may merely be busy with other
// such requests, so the failure counts neither against the peer nor against the address.
func (rc *reachability) reachUnanswered(now time.Time, c *call, address string) {
	if t := rc.requests[c]; t != nil {
		delete(rc.requests, c)
		rc.trialAnswered(now, t, address, nil)
		return
	}
	rc.inboundUnanswered(address)
	rc.observedTested(now, address, "no response")
}

// verifyingObserved reports whether a peer is dialing an address that this node may advertise next.
func (rc *reachability) verifyingObserved() bool {
	return slices.ContainsFunc(rc.addresses.observed, func(o observation) bool {
		_, usable := rc.candidate(o.host)
		return o.asked && usable
	})
}

// observedTested handles a peer's attempt to dial an observed address, and advertises it on success. The reason is
// empty if the peer connected.
func (rc *reachability) observedTested(now time.Time, address, reason string) {
	for i := range rc.addresses.observed {
		o := &rc.addresses.observed[i]
		if a, _ := rc.candidate(o.host); a != address {
			continue
		}
		o.asked = false
		if reason != "" && !o.reported {
			o.reported = true
			rc.emit(KindAddress, Info, pki.ID{},
				"peers see this node at %s, but %s is not advertised because a test connection failed: %s",
				o.host, address, reason)
		}
	}

	if reason != "" || rc.host.hasLeft() || slices.Contains(rc.cfg.Addresses, address) {
		return
	}

	old := rc.cfg.Addresses
	rc.cfg.Addresses = append(slices.Clone(old), address)
	if err := rc.host.publish(now); err != nil {
		rc.cfg.Addresses = old
		rc.emit(KindAddress, Error, pki.ID{}, "%v", err)
		return
	}
	rc.emit(KindAddress, Info, pki.ID{}, "now advertising %s, which a peer confirmed is reachable", address)
}
