package integration

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// A siteNetwork has members in sites, each with a routing table of its own. Packets to an address that
// is not in the table are dropped. All nodes serve test.Echo.
type siteNetwork struct {
	*testNetwork
	nodes  []*testNode
	routes sync.Map // from "site address" to the address on the in-memory network
}

// runSites runs f on an empty siteNetwork.
func runSites(t *testing.T, f func(*siteNetwork)) {
	t.Helper()
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		n := &siteNetwork{testNetwork: nw}
		defer func() { stopAll(n.running()) }()
		f(n)
	})
}

func (n *siteNetwork) running() []*testNode {
	return slices.DeleteFunc(slices.Clone(n.nodes), func(tn *testNode) bool { return tn.Node == nil })
}

// route makes dials of address from the given sites lead to listener, which is an address on the in-memory network.
func (n *siteNetwork) route(address, listener string, sites ...string) {
	for _, site := range sites {
		n.routes.Store(site+" "+address, listener)
	}
}

// start starts a node in a site. It advertises the given addresses, which lead to it only from within that site. The first
// node founds the network, and later ones still have to join.
func (n *siteNetwork) start(site string, addresses ...string) *testNode {
	configure := func(tn *testNode) {
		withEcho(tn)
		host := strings.TrimSuffix(tn.cfg.Gossip.Listen, ":0")
		dial := tn.dial
		tn.cfg.Gossip.Listen = host + ":7401"
		tn.cfg.Register.Listen = host + ":7402"
		tn.cfg.Gossip.Advertise = addresses
		tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
			if to, ok := n.routes.Load(site + " " + address); ok {
				conn, err := dial(ctx, to.(string))
				n.routes.Store(site+" "+to.(string), to) // pickups go to the address that a name resolved to
				return conn, err
			}
			if strings.Contains(address, ".svc:") {
				return nil, &net.DNSError{Err: "no such host", Name: address, IsNotFound: true}
			}
			<-ctx.Done()
			return nil, ctx.Err()
		}
		for _, a := range addresses {
			n.route(a, tn.cfg.Gossip.Listen, site)
		}
	}
	if len(n.nodes) == 0 {
		n.nodes = append(n.nodes, n.startFounder(configure))
	} else {
		n.nodes = append(n.nodes, n.startUnjoined(len(n.nodes), configure))
	}
	return n.nodes[len(n.nodes)-1]
}

// join joins tn through a forwarded registration port of the acceptor. It adds no route to the acceptor's gossip port.
func (n *siteNetwork) join(tn *testNode, site string, acceptor *testNode, mode pki.Mode) members.Joined {
	n.t.Helper()
	const nodePort = "10.200.0.1:30402"
	n.route(nodePort, acceptor.cfg.Register.Listen, site)
	joined, err := tn.Join(n.t.Context(), acceptor.newToken(node.NominateRequest{Mode: mode}), nodePort)
	if err != nil {
		n.t.Fatalf("join %s: %v", tn.name, err)
	}
	return joined
}

// podAddresses returns the addresses of pod i, which are the same in every cluster.
func podAddresses(i int) []string {
	return []string{fmt.Sprintf("10.244.%d.10:7401", i), fmt.Sprintf("g2g-%d.g2g.default.svc:7401", i)}
}

// startCluster founds a network of pods in site "a".
func (n *siteNetwork) startCluster(size int) []*testNode {
	for i := range size {
		if pod := n.start("a", podAddresses(i)...); i > 0 {
			n.join(pod, "a", n.nodes[0], pki.Server)
		}
	}
	return slices.Clone(n.nodes)
}

// addVM joins a server in the given site. Its address is reachable from that site and from site "a".
func (n *siteNetwork) addVM(site, address string) (*testNode, members.Joined) {
	vm := n.start(site, address)
	n.route(address, vm.cfg.Gossip.Listen, "a")
	return vm, n.join(vm, site, n.nodes[0], pki.Server)
}

// awaitCalls waits until each of the callers can call each of the providers.
func (n *siteNetwork) awaitCalls(when string, limit time.Duration, callers, providers []*testNode) {
	n.t.Helper()
	began := time.Now()
	for _, from := range callers {
		for _, to := range providers {
			for from != to && (from.peer(to.ID()) == nil || callEcho(from.dialPeer(to.name), 0) != nil) {
				n.advance(time.Second)
				if time.Since(began) > limit {
					n.t.Fatalf("%s, %s cannot call %s, which has %+v", when, from.name, to.name, to.gossipSnapshot().Relay)
				}
			}
		}
	}
	n.t.Logf("%s, calls work after %s", when, time.Since(began))
}

// VMs outside a cluster cannot connect to its pods. The pods choose relays so that every VM can call them, also as VMs
// join from another site, restart or leave.
func TestPodsFollowTheirCallers(t *testing.T) {
	testenv.Medium(t)
	runSites(t, func(n *siteNetwork) {
		pods := n.startCluster(3)
		first, joined := n.addVM("office", "10.1.0.1:7401")
		expectContains(n.t, "the advice", joined.Advice, "will use it as their relay")
		n.awaitCalls("with one VM", 30*time.Second, n.nodes, n.nodes)
		for _, pod := range pods {
			if events := pod.eventDetails(gossip.KindRelay); len(events) != 1 || !slices.Equal(pod.relayNames(), []string{first.name}) {
				t.Errorf("%s has the relays %v after the events %q, want only the VM and one event",
					pod.name, pod.relayNames(), events)
			}
		}
		if testenv.Quick() {
			return
		}

		second, _ := n.addVM("office", "10.1.0.2:7401")
		n.waitFor(2*time.Minute, "both slots are taken", func() bool {
			n.advance(time.Second)
			return !slices.ContainsFunc(pods, func(pod *testNode) bool { return len(pod.relayNames()) < gossip.MaxRelays })
		})
		remote, _ := n.addVM("factory", "10.2.0.1:7401")
		n.awaitCalls("with a VM in another site", 3*time.Minute, []*testNode{first, second, remote}, pods)

		remote.stop()
		n.advance(30 * time.Second)
		remote.start()
		n.awaitCalls("after its restart", time.Minute, []*testNode{first, second, remote}, pods)

		first.stop()
		pods[2].stop()
		pods[2] = n.start("a", podAddresses(3)...)
		n.join(pods[2], "a", pods[0], pki.Server)
		n.awaitCalls("after a VM has left and a pod was replaced", 3*time.Minute, []*testNode{second, remote}, pods)
	})
}

// A node joins through a forwarded registration port, but cannot reach the acceptor's gossip port. The join advises
// opening that port, unless the acceptor has a relay that the node can reach.
func TestJoinSaysThatTheGossipPortIsMissing(t *testing.T) {
	runSites(t, func(n *siteNetwork) {
		pod := n.startCluster(1)[0]
		for _, mode := range []pki.Mode{pki.Server, pki.Client} {
			joined := n.join(n.start("home", "192.168.1.2:7401"), "home", pod, mode)
			expectContains(n.t, "the advice", joined.Advice, "isolated until you open or forward that port and set gossip.advertise on n0")
			if strings.Contains(joined.Advice, "this node's own gossip port") != (mode == pki.Server) {
				t.Errorf("in %s mode, the advice is %q", mode, joined.Advice)
			}
		}

		// With a standing token, the join itself fails.
		token, _ := pki.ParseToken(pod.newStandingToken(time.Hour))
		_, err := n.start("home", "192.168.1.3:7401").Join(n.t.Context(), token, "10.200.0.1:30402")
		expectErrorContains(n.t, err, "also needs the gossip port")

		vm, _ := n.addVM("office", "10.1.0.1:7401")
		n.awaitCalls("with a VM", 30*time.Second, []*testNode{vm}, []*testNode{pod})
		n.route("10.1.0.1:7401", vm.cfg.Gossip.Listen, "home")
		if joined := n.join(n.start("home"), "home", pod, pki.Client); joined.Advice != "" {
			t.Errorf("with a reachable relay: got the advice %q, want none", joined.Advice)
		}
	})
}

// In random topologies in which every site can connect to one member, the hub, every member can call every server. The
// other members may have the same addresses as each other, and their addresses may look public without being reachable.
func TestOneReachableMemberConnectsAllSites(t *testing.T) {
	testenv.Medium(t)
	parallel(t)
	for seed := range uint64(testenv.ByTier(1, 4, 20)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			runSites(t, func(n *siteNetwork) {
				random := rand.New(rand.NewPCG(seed, 1))
				sites := []string{"a", "b", "home"}
				// The hub has an outside address, at which all sites reach it.
				outside := []string{"10.200.0.1:30401", "198.51.100.1:30401", "lb.example:7401"}[random.IntN(3)]
				hubSite, addresses := "vm", []string{outside}
				if seed%2 == 0 { // the hub is a pod, with the outside address first or last
					hubSite, addresses = "a", slices.Insert(podAddresses(0), 2*random.IntN(2), outside)
				}
				hub := n.start(hubSite, addresses...)
				n.route(outside, hub.cfg.Gossip.Listen, sites...)
				if addresses[0] != outside && random.IntN(2) == 0 { // no hairpin NAT
					n.routes.Delete("a " + outside)
				}

				// Sites "a" and "b" are clusters whose pods have the same addresses. If the hub is a pod, it is pod 0.
				for _, site := range sites[:2] {
					for i := range 2 + random.IntN(testenv.ByTier(1, 2, 5)) {
						if addresses := podAddresses(i); site != hubSite || i > 0 {
							n.join(n.start(site, addresses[:1+random.IntN(2)]...), site, hub, pki.Server)
						}
					}
				}

				// Half of the runs have a server at home. All have a client in a random site.
				if random.IntN(2) == 0 {
					n.join(n.start("home", []string{"192.168.1.2:7401", "203.0.113.1:7401"}[random.IntN(2)]), "home", hub, pki.Server)
				}
				servers, site := slices.Clone(n.nodes), sites[random.IntN(3)]
				n.join(n.start(site), site, hub, pki.Client)
				n.awaitCalls("after the joins", 3*time.Minute, n.nodes, servers)
				if !testenv.Quick() {
					restarted := servers[random.IntN(2)*random.IntN(len(servers))] // often the hub
					restarted.stop()
					n.advance(time.Duration(random.IntN(20)) * time.Second)
					restarted.start()
					n.awaitCalls("after a restart of "+restarted.name, 3*time.Minute, n.nodes, servers)
				}
			})
		})
	}
}

// A pod of another cluster, the twin, has the same address as a relay. The twin's death must not end the calls that go
// through that relay.
func TestCallsOutliveTheTwinOfTheirRelay(t *testing.T) {
	testenv.Long(t)
	runSites(t, func(n *siteNetwork) {
		const outside = "10.200.0.1:30401"
		hub := n.start("a", podAddresses(0)[0], outside)
		n.route(outside, hub.cfg.Gossip.Listen, "b")
		n.routes.Delete("a " + outside) // no hairpin NAT
		caller := n.start("a", podAddresses(1)[0])
		twin := n.start("b", podAddresses(0)[0])
		provider := n.start("b", podAddresses(2)[0])
		n.join(caller, "a", hub, pki.Server)
		// Keep the caller's connections on the relay.
		caller.stop()
		caller.cfg.Relay.Direct = false
		caller.start()
		n.join(twin, "b", hub, pki.Server)
		n.join(provider, "b", hub, pki.Server)
		n.awaitCalls("after the joins", 3*time.Minute, []*testNode{caller}, n.nodes)
		result := make(chan error, 1)
		conn := caller.dialPeer(provider.name)
		go func() { result <- callEcho(conn, 30*time.Second) }()
		n.advance(time.Second)
		twin.kill()
		if err := <-result; err != nil || len(caller.eventDetails(gossip.KindDead)) == 0 {
			t.Errorf("the call ended with %v, and the death events are %q; want success and the twin's death",
				err, caller.eventDetails(gossip.KindDead))
		}
	})
}
