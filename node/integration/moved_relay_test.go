package integration

import (
	"context"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// The ports are the first two that the in-memory network assigns on a host.
const (
	homeName     = "home.example"
	homeGossip   = homeName + ":49152"
	homeRegister = homeName + ":49153"
)

// A homeNetwork has a relay with a dynamic DNS name, and two members that see each other, but that the relay cannot call.
type homeNetwork struct {
	*testNetwork
	*routers
	home    *testNode
	members []*testNode
	dns     atomic.Pointer[netip.Addr]
	lookups atomic.Int64
}

// runHome runs f once both members use the relay. configure changes the relay, and the members join at the address at,
// unless that is empty.
func runHome(t *testing.T, at string, configure func(*testNode), f func(n *homeNetwork)) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		n := &homeNetwork{testNetwork: nw, routers: newRouters()}
		n.home = nw.startFounder(configure, n.attach, n.resolveHome, func(tn *testNode) { tn.silentAt("10.0.0.2", "10.0.0.3") })
		n.updateDNS()
		for i := 1; i <= 2; i++ {
			member := nw.startUnjoined(i, n.attach, n.resolveHome, func(tn *testNode) { tn.cfg.Relay.Offer = false })
			testutil.Must(member.Join(nw.t.Context(), n.home.newToken(node.NominateRequest{}), at))
			n.members = append(n.members, member)
		}
		defer n.advance(time.Minute) // for the connections that were never closed
		defer stopAll(append(n.members, n.home))

		n.awaitRelay(time.Minute)
		f(n)
	})
}

func (n *homeNetwork) resolveHome(tn *testNode) {
	tn.resolve = func(context.Context, string) ([]netip.Addr, error) {
		n.lookups.Add(1)
		if address := n.dns.Load(); address != nil {
			return []netip.Addr{*address}, nil
		}
		return nil, &net.DNSError{Err: "no such host", Name: homeName, IsNotFound: true}
	}
}

func (n *homeNetwork) updateDNS() { n.dns.Store(new(n.addressOf(n.home))) }

// moveHome gives the relay another address, without updating its name.
func (n *homeNetwork) moveHome() {
	n.move(n.home, n.addressOf(n.home).Next().Next().Next())
	breakFlows(n.flowsOf(n.home), n.home, seesNothing, seesNothing)
}

// awaitRelay waits until both members use the relay, and it can call them.
func (n *homeNetwork) awaitRelay(limit time.Duration) time.Duration {
	n.t.Helper()
	return n.waitFor(limit, "both members use the relay", func() bool {
		n.advance(200 * time.Millisecond)
		return len(n.members[0].relayNames()) == 1 && len(n.members[1].relayNames()) == 1 && len(n.home.parts.Self.Order()) == 2
	})
}

// Members that still see each other find their relay within a minute of the update of its name.
func TestMovedRelayIsFoundByItsName(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	unchanged := func(*testNode) {}
	seed := func(tn *testNode) { tn.cfg.Seeds = []string{homeGossip} }
	advertised := func(tn *testNode) { tn.cfg.Gossip.Advertise = []string{homeGossip} }
	restartMembers := func(n *homeNetwork) {
		for _, member := range n.members {
			member.stop()
			member.start()
		}
	}

	for name, c := range map[string]struct {
		at        string
		configure func(*testNode)
		uptime    time.Duration
		stops     bool // the relay leaves before it moves
		meanwhile func(*homeNetwork)
		lag       time.Duration // of the name
	}{
		"given to join":                {at: homeRegister, configure: unchanged, lag: view.Forget + time.Minute},
		"given to join, after a leave": {at: homeRegister, configure: unchanged, stops: true, lag: time.Minute},
		"given to join, and restarted": {at: homeRegister, configure: unchanged, meanwhile: restartMembers, lag: time.Minute},
		"a seed of the relay":          {configure: seed, uptime: time.Hour, lag: time.Minute},
		"advertised":                   {configure: advertised, lag: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			runHome(t, c.at, c.configure, func(n *homeNetwork) {
				n.advance(c.uptime + 10*time.Second)
				if c.stops {
					n.home.stop()
				}
				n.moveHome()
				if c.stops {
					n.home.start()
				}
				n.advance(30 * time.Second)
				if c.meanwhile != nil {
					c.meanwhile(n)
				}
				n.advance(c.lag)

				n.updateDNS()
				n.t.Log(n.awaitRelay(time.Minute))
			})
		})
	}
}

// An evicted relay directs no more dials, even if the address cache keeps it because it has revoked certificates.
func TestNamesOfAnEvictedRelayAreNotDialed(t *testing.T) {
	runNATNetwork(t, natNetwork{}, 2, 0, func(n *natNetwork) {
		relay := n.public[1]
		var lookups atomic.Int64
		edge := n.addEdge(func(tn *testNode) {
			tn.resolve = func(context.Context, string) ([]netip.Addr, error) {
				lookups.Add(1)
				return nil, &net.DNSError{Err: "no such host", Name: homeName, IsNotFound: true}
			}
		})
		relay.cfg.Gossip.Advertise = []string{relay.Info().Gossip, homeGossip}
		relay.reload(relay.cfg)
		testutil.Must(relay.Rotate(n.t.Context(), true))
		n.settle(2)

		n.public[0].evictAndWait(relay, edge)
		n.advance(10 * time.Second)
		lookups.Store(0)
		n.advance(time.Minute)
		if got := lookups.Load(); got > 0 {
			t.Errorf("the relay's name was looked up %d times after its eviction", got)
		}
	})
}

// The search costs nothing while nobody is missing, and little if the name leads to another member than the lost one.
func TestNamesAreDialedOnlyForALostMember(t *testing.T) {
	testenv.Long(t)
	runHome(t, homeRegister, func(*testNode) {}, func(n *homeNetwork) {
		expectLookups := func(when string, watch time.Duration, least, most int64) {
			n.t.Helper()
			n.lookups.Store(0)
			n.advance(watch)
			if got := n.lookups.Load(); got < least || got > most {
				n.t.Errorf("%s, the name was looked up %d times, want %d to %d", when, got, least, most)
			}
		}
		other := n.members[1]

		n.settle()
		other.stop()
		expectLookups("after a member has left", 2*time.Minute, 0, 0)

		other.start()
		n.awaitRelay(time.Minute)
		other.kill()
		expectLookups("after a member was killed", 6*time.Minute, 1, 7)
	})
}
