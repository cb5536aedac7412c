package integration

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/health"
)

// diagnosis returns the kinds of the node's findings, and whether the node is ready.
func (tn *testNode) diagnosis() (kinds []health.Kind, ready bool) {
	tn.nw.t.Helper()
	p, err := tn.Snapshot(context.Background())
	if err != nil {
		tn.nw.t.Fatal(err)
	}
	findings := admin.Findings(p)
	for _, f := range findings {
		kinds = append(kinds, health.Kind(f.GetKind()))
	}
	return kinds, health.Blocking(findings) == nil
}

// awaitFindings waits until the node reports exactly the given findings.
func (tn *testNode) awaitFindings(limit time.Duration, want ...health.Kind) {
	tn.nw.t.Helper()
	deadline := time.Now().Add(limit)
	for got, _ := tn.diagnosis(); !slices.Equal(got, want); got, _ = tn.diagnosis() {
		if time.Now().After(deadline) {
			tn.nw.t.Fatalf("%s reports %v after %s, want %v", tn.name, got, limit, want)
		}
		tn.nw.advance(250 * time.Millisecond)
	}
}

// keepFindings checks once a second, for the duration d, that the nodes stay ready and report exactly the given findings.
func (nw *testNetwork) keepFindings(d time.Duration, nodes []*testNode, want ...health.Kind) {
	nw.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); nw.advance(time.Second) {
		for _, tn := range nodes {
			if got, ready := tn.diagnosis(); !ready || !slices.Equal(got, want) {
				nw.t.Fatalf("%s reports %v and ready = %t, want %v", tn.name, got, ready, want)
			}
		}
	}
}

// A firewalledPort closes incoming connections while blocked is set.
type firewalledPort struct {
	net.Listener
	blocked *atomic.Bool
}

// Accept implements net.Listener.
func (p firewalledPort) Accept() (net.Conn, error) {
	for {
		c, err := p.Listener.Accept()
		if err != nil || !p.blocked.Load() {
			return c, err
		}
		_ = c.Close()
	}
}

// A node whose ports are firewalled, and that uses no relay, reports that it is unreachable and is not ready. Its peers
// report nothing, and the finding clears when the firewall opens.
func TestNodeFindsItselfUnreachable(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		var blocked atomic.Bool
		root := nw.startFounder()
		other := nw.joinServer(1, root)
		hidden := nw.joinServer(2, root, func(tn *testNode) {
			tn.cfg.Relay.Use = nil
			tn.bind = func(address string) (net.Listener, error) {
				l, err := tn.host.Listen(address)
				return firewalledPort{l, &blocked}, err
			}
		})
		nodes := []*testNode{root, other, hidden}
		nw.waitForAlivePeers(time.Minute, nodes, 2)

		hidden.stop()
		blocked.Store(true)
		hidden.start()
		hidden.awaitFindings(30*time.Second, health.Unreachable)
		nw.keepFindings(time.Minute, nodes[:2])
		if got, ready := hidden.diagnosis(); ready {
			t.Errorf("the node is ready behind its firewall, and reports %v", got)
		}
		blocked.Store(false)
		hidden.awaitFindings(35 * time.Second) // no findings
	})
}

// A node that gets no calls for a minute must stay ready, because its only peer may just gossip rarely.
func TestRarelyCalledNodeIsReachable(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		root := nw.startFounder()
		quiet := nw.joinServer(1, root, func(tn *testNode) { tn.cfg.Gossip.Interval, tn.cfg.Signature.Period = time.Minute, time.Minute })
		nodes := []*testNode{root, quiet}
		nw.waitForAlivePeers(time.Minute, nodes, 1)
		nw.keepFindings(3*time.Minute, nodes)
	})
}

// As its five peers crash, a node reports nothing after the first, a partition after the fourth, and isolation after the
// last. It stays ready throughout.
func TestLostPeersLeaveNodesReady(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := []*testNode{nw.startFounder()}
		for i := 1; i < 6; i++ {
			nodes = append(nodes, nw.joinServer(i, nodes[0]))
		}
		nw.waitForAlivePeers(time.Minute, nodes, 5)
		nw.keepFindings(20*time.Second, nodes)

		nodes[5].kill()
		nw.keepFindings(30*time.Second, nodes[:5])
		for _, a := range nodes[2:5] {
			a.kill()
		}
		nodes[0].awaitFindings(20*time.Second, health.Partitioned)
		nw.keepFindings(30*time.Second, nodes[:1], health.Partitioned)
		nodes[1].kill()
		nodes[0].awaitFindings(20*time.Second, health.Isolated)
		nw.keepFindings(time.Minute, nodes[:1], health.Isolated)
	})
}

// A node whose application must publish its signature reports a stall whenever the application does not, and its peer
// lists it as alive only while it does.
func TestNodeFindsItselfStalled(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		root := nw.startFounder()
		app := nw.joinServer(1, root, func(tn *testNode) { tn.cfg.Signature.Source = config.SourceApplication })
		// There are no findings while the node waits for the first signature.
		app.awaitFindings(5 * time.Second)
		nw.keepFindings(health.FirstHeartbeat-10*time.Second, []*testNode{app})
		app.awaitFindings(15*time.Second, health.Stalled)
		checkListed := func(wantAlive bool) {
			list, err := root.AllPeers(context.Background(), nil)
			if alive := len(list.Peers) == 1 && list.Peers[0].State == node.StateAlive; err != nil || alive != wantAlive {
				t.Errorf("AllPeers = %+v, %v; want alive = %t", list.Peers, err, wantAlive)
			}
		}
		checkListed(false)

		// The application publishes for 40 s, and then stops again.
		for range 20 {
			if _, err := app.PublishSummary(context.Background(), node.Summary{Mean: []float64{1}, Histogram: []float64{1}, Count: 1}); err != nil {
				t.Fatal(err)
			}
			nw.keepFindings(2*time.Second, []*testNode{app})
		}
		checkListed(true)
		app.awaitFindings(10*time.Second, health.Stalled)
		checkListed(false)
	})
}

// The direct threshold that is shown for a healthy peer is the one that later detects its stall.
func TestDirectLimitPredictsTheVerdict(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(8) // in a smaller network, gossip has too little delay to set the two thresholds apart
		root := nodes[0]
		app := nw.joinServer(8, root, func(tn *testNode) { tn.cfg.Signature.Source = config.SourceApplication })
		for range 60 {
			testutil.Must(app.PublishSummary(context.Background(), node.Summary{Mean: []float64{1}, Histogram: []float64{1}, Count: 1}))
			nw.advance(time.Second)
		}
		appAsSeenByRoot := func() gossip.Peer {
			peers := testutil.Must(root.Snapshot(context.Background())).Gossip.Peers
			return peers[slices.IndexFunc(peers, func(p gossip.Peer) bool { return p.ID == app.ID() })]
		}
		// The application publishes nothing from here on, so its node stalls.
		healthy := appAsSeenByRoot()
		nw.waitFor(time.Minute, "the stall is detected", func() bool { return appAsSeenByRoot().Verdict != nil })
		if v := appAsSeenByRoot().Verdict; (v.Limit - healthy.DirectLimit).Abs() > 250*time.Millisecond {
			t.Errorf("got verdict %+v, want a limit near the direct threshold of %s (via gossip: %s)",
				v, healthy.DirectLimit, healthy.Limit)
		}
	})
}

// A node that joins late in its token's TTL must warn before the token expires, although its own
// membership is still far from its last third.
func TestWarningPrecedesTokenExpiry(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		root := nw.startFounder()
		token := root.newToken(node.NominateRequest{Standing: true, Life: 3 * time.Minute})
		nw.advance(2 * time.Minute)
		pod := nw.newNode(1)
		pod.start()
		if _, err := pod.Join(context.Background(), token, ""); err != nil {
			t.Fatal(err)
		}
		pod.awaitFindings(5 * time.Second)
		nw.keepFindings(30*time.Second, []*testNode{root, pod})
		pod.awaitFindings(15*time.Second, health.Expiring)
		nw.keepFindings(30*time.Second, []*testNode{pod}, health.Expiring)
	})
}
