package integration

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

// cachedAddresses returns the size of the node's address cache.
func (tn *testNode) cachedAddresses() (n int) {
	testutil.NoError(tn.nw.t, tn.parts.Loop.Do(context.Background(), func(_ time.Time, m *gossip.Machine) { n = len(m.AddressCache()) }))
	return n
}

// expectRoleCalls checks that the callers can connect by name to a listener that requires a role.
func (tn *testNode) expectRoleCalls(role string, callers ...*testNode) {
	tn.nw.t.Helper()
	l := testutil.Must(tn.Listen(role, node.Allow("role:"+role)))
	defer l.Close()
	for _, caller := range callers {
		dialed, accepted := caller.connect(tn.cfg.Name+":"+role, l)
		tn.nw.expectExchange("a call as "+role, dialed, accepted)
		_, _ = dialed.Close(), accepted.Close()
	}
}

// withoutRefusals makes dials to stopped nodes time out instead of being refused, as if their hosts were gone. It applies
// to the nodes numbered 250 and up, whose addresses are outside 10.0.0.x.
func withoutRefusals(tn *testNode) {
	dial := tn.dial
	tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		if err != nil && !strings.HasPrefix(address, "10.0.0.") {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return conn, err
	}
}

// Four CI pipelines each join nine runners with a standing token, and kill them. The remaining nodes report no findings,
// do not cache the runners' addresses, and do not wait for them after a restart.
func TestKilledRunnersLeaveNoTrace(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	for _, mode := range []pki.Mode{pki.Server, pki.Client} {
		t.Run(mode.String(), func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				root := nw.startFounder(withoutRefusals)
				db := nw.joinServer(1, root, withoutRefusals)
				token := root.newToken(node.NominateRequest{Mode: mode, Standing: true, Life: 24 * time.Hour, Roles: roleSet("ci")}).Reveal()
				nodes := []*testNode{root, db, nw.joinClient(2, root, withoutRefusals)}
				nodes = append(nodes, nw.joinManyWithToken(3, 1, token, root, withoutRefusals)...) // a longer job
				for pipeline := range 4 {
					runners := nw.joinManyWithToken(250+9*pipeline, 9, token, root, withoutRefusals)
					nw.settle()
					nw.keepFindings(10*time.Second, slices.Concat(nodes, runners))
					db.expectRoleCalls("ci", runners...)
					for _, runner := range runners {
						runner.kill()
					}
					nw.keepFindings(15*time.Second, nodes)
				}
				nw.keepFindings(time.Minute, nodes)
				for _, tn := range nodes {
					if got := tn.cachedAddresses(); got > 3 {
						t.Errorf("%s has %d cached addresses, want at most 3", tn.name, got)
					}
				}
				db.stop()
				if mode == pki.Server { // otherwise, the root is alone
					nw.keepFindings(3*time.Second, []*testNode{root})
				}
				db.start()
				nw.waitFor(3*time.Second, "the restarted node has synchronized its roles", func() bool {
					return db.gossipSnapshot().RolesSynchronized
				})
				nw.keepFindings(time.Minute, nodes)
			})
		})
	}
}

// All peers of the only permanent server are runners, and are killed. Once a new runner joins, neither reports a finding.
func TestOnlyServerOutlivesItsRunners(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		root := nw.startFounder()
		token := root.newStandingToken(24 * time.Hour)
		runners := nw.joinManyWithToken(1, 3, token, root)
		nw.advance(20 * time.Second)
		for _, runner := range runners {
			runner.kill()
		}
		nw.advance(time.Minute) // without any peer, the server may report itself as isolated
		next := nw.joinManyWithToken(4, 1, token, root)
		nw.settle()
		nw.keepFindings(time.Minute, append(next, root))
	})
}

// Pods that have just joined are split by a partition. Both sides keep reporting it, instead of taking the missing pods
// for finished jobs, and they reunite when it heals.
func TestPartitionOfNewPodsIsReported(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		partition := &fence{sides: map[netip.Addr]int{}}
		nodes := []*testNode{nw.newNode(0)}
		for i := 1; i < 5; i++ {
			nodes = append(nodes, nw.newNode(i))
		}
		for i, tn := range nodes {
			partition.around(tn, min(i/2, 1)) // the founder and one pod on side 0, and three pods on side 1
		}
		testutil.Must(host.Found(nodes[0].dir, nodes[0].cfg, "test"))
		nodes[0].start()
		token := nodes[0].newStandingToken(24 * time.Hour)
		for _, pod := range nodes[1:] {
			pod.start()
			testutil.NoError(t, pod.joinVia(token, nodes[0]))
		}
		nw.advance(20 * time.Second)
		partition.raise(nodes)
		for _, pause := range []time.Duration{time.Minute, shorter(11 * time.Minute)} {
			nw.advance(pause)
			nw.keepFindings(time.Second, nodes[:2], health.Partitioned)
			nw.keepFindings(time.Second, nodes[2:], health.Outage)
		}
		partition.up.Store(false)
		nw.waitForAlivePeers(rejoinTimeout, nodes, 4)
	})
}

// Two sites of pods without a permanent server start after two days of downtime, while the link between them is down. They
// find each other when the link comes up.
func TestSitesOfPodsFindEachOtherAfterAPause(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		root := nw.startFounder()
		partition := &fence{sides: map[netip.Addr]int{}}
		token := root.newStandingToken(90 * 24 * time.Hour)
		var pods []*testNode
		for i := range 4 {
			pods = append(pods, nw.newNode(i+1))
			partition.around(pods[i], i/2)
		}
		for _, pod := range pods {
			pod.start()
			testutil.NoError(t, pod.joinVia(token, root))
		}
		nw.advance(20 * time.Second)
		root.stop()
		stopAll(pods)
		nw.advance(2 * time.Hour)
		for _, pod := range pods { // now they are old enough to take each other for finished jobs
			pod.start()
		}
		nw.waitForAlivePeers(time.Minute, pods, 3)
		stopAll(pods)
		nw.advance(48 * time.Hour)
		partition.up.Store(true)
		for _, pod := range pods {
			pod.start()
		}
		nw.advance(2 * time.Minute)
		partition.up.Store(false)
		nw.waitForAlivePeers(rejoinTimeout, pods, 3)
	})
}
