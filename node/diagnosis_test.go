package node

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/proto/health"
)

// diagnosis returns the kinds of the node's findings, and whether the node is ready.
func (a *actor) diagnosis() (kinds []health.Kind, ready bool) {
	a.w.t.Helper()
	p, err := a.Picture(context.Background())
	if err != nil {
		a.w.t.Fatal(err)
	}
	findings := admin.Findings(p)
	for _, f := range findings {
		kinds = append(kinds, health.Kind(f.GetKind()))
	}
	return kinds, health.Blocking(findings) == nil
}

func (a *actor) awaitFindings(limit time.Duration, want ...health.Kind) {
	a.w.t.Helper()
	deadline := time.Now().Add(limit)
	for got, _ := a.diagnosis(); !slices.Equal(got, want); got, _ = a.diagnosis() {
		if time.Now().After(deadline) {
			a.w.t.Fatalf("%s reports %v after %s, want %v", a.name, got, limit, want)
		}
		a.w.pass(250 * time.Millisecond)
	}
}

// keepFindings checks that the nodes stay ready and report exactly the given findings.
func (w *world) keepFindings(d time.Duration, nodes []*actor, want ...health.Kind) {
	w.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); w.pass(time.Second) {
		for _, a := range nodes {
			if got, ready := a.diagnosis(); !ready || !slices.Equal(got, want) {
				w.t.Fatalf("%s reports %v and ready = %t, want %v", a.name, got, ready, want)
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

func TestNodeFindsItselfUnreachable(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		var blocked atomic.Bool
		root := w.founder()
		other := w.joiner(1, root)
		hidden := w.joinerWith(2, root, func(a *actor) {
			a.cfg.Relay.Use = nil
			a.bind = func(address string) (net.Listener, error) {
				l, err := a.host.Listen(address)
				return firewalledPort{l, &blocked}, err
			}
		})
		nodes := []*actor{root, other, hidden}
		defer haltAll(nodes)
		w.allAlive(time.Minute, nodes, 2)

		hidden.halt()
		blocked.Store(true)
		hidden.start()
		hidden.awaitFindings(30*time.Second, health.Unreachable)
		w.keepFindings(time.Minute, nodes[:2])
		if got, ready := hidden.diagnosis(); ready {
			t.Errorf("the node is ready behind its firewall, and reports %v", got)
		}
		blocked.Store(false)
		hidden.awaitFindings(35 * time.Second)
	})
}

// Silence alone must not make a node unready: its only peer may just gossip rarely.
func TestRarelyCalledNodeIsReachable(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		root := w.founder()
		quiet := w.joinerWith(1, root, func(a *actor) { a.cfg.Gossip.Interval, a.cfg.Signature.Period = time.Minute, time.Minute })
		nodes := []*actor{root, quiet}
		defer haltAll(nodes)
		w.allAlive(time.Minute, nodes, 1)
		w.keepFindings(3*time.Minute, nodes)
	})
}

func TestLostPeersLeaveNodesReady(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		nodes := []*actor{w.founder()}
		for i := 1; i < 6; i++ {
			nodes = append(nodes, w.joiner(i, nodes[0]))
		}
		defer haltAll(nodes[:1])
		w.allAlive(time.Minute, nodes, 5)
		w.keepFindings(20*time.Second, nodes)

		nodes[5].kill()
		w.keepFindings(30*time.Second, nodes[:5])
		for _, a := range nodes[2:5] {
			a.kill()
		}
		nodes[0].awaitFindings(20*time.Second, health.Partitioned)
		w.keepFindings(30*time.Second, nodes[:1], health.Partitioned)
		nodes[1].kill()
		nodes[0].awaitFindings(20*time.Second, health.Isolated)
		w.keepFindings(time.Minute, nodes[:1], health.Isolated)
	})
}

func TestNodeFindsItselfStalled(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		root := w.founder()
		app := w.joinerWith(1, root, func(a *actor) { a.cfg.Signature.Source = config.SourceApplication })
		defer haltAll([]*actor{root, app})
		app.awaitFindings(5 * time.Second)
		w.keepFindings(health.FirstHeartbeat-10*time.Second, []*actor{app})
		app.awaitFindings(15*time.Second, health.Stalled)
		checkListed := func(wantAlive bool) {
			list, err := root.AllPeers(context.Background(), nil)
			if alive := len(list.Peers) == 1 && list.Peers[0].State == StateAlive; err != nil || alive != wantAlive {
				t.Errorf("AllPeers = %+v, %v; want alive = %t", list.Peers, err, wantAlive)
			}
		}
		checkListed(false)
		for range 20 {
			if _, err := app.Publish(context.Background(), []float64{1}, []float64{1}, 1); err != nil {
				t.Fatal(err)
			}
			w.keepFindings(2*time.Second, []*actor{app})
		}
		checkListed(true)
		app.awaitFindings(10*time.Second, health.Stalled)
		checkListed(false)
	})
}

// The direct threshold that is shown for a healthy peer is the one that later detects its stall.
func TestDirectLimitPredictsTheVerdict(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		nodes := w.network(8) // in a smaller one, gossip has too little delay
		root := nodes[0]
		app := w.joinerWith(8, root, func(a *actor) { a.cfg.Signature.Source = config.SourceApplication })
		defer haltAll(append(nodes, app))
		for range 60 {
			testutil.Must(app.Publish(context.Background(), []float64{1}, []float64{1}, 1))
			w.pass(time.Second)
		}
		seen := func() gossip.Peer {
			peers := testutil.Must(root.Picture(context.Background())).Gossip.Peers
			return peers[slices.IndexFunc(peers, func(p gossip.Peer) bool { return p.ID == app.ID() })]
		}
		healthy := seen()
		w.until(time.Minute, "the stall is detected", func() bool { return seen().Verdict != nil })
		if v := seen().Verdict; (v.Limit - healthy.DirectLimit).Abs() > 250*time.Millisecond {
			t.Errorf("got %+v, after thresholds of %s direct and %s via gossip", v, healthy.DirectLimit, healthy.Limit)
		}
	})
}

// A node that joins late in its token's TTL must warn before the token expires, although its own
// membership is still far from its last third.
func TestWarningPrecedesTokenExpiry(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		root := w.founder()
		token := root.token(gossip.NominateRequest{Standing: true, Life: 3 * time.Minute})
		w.pass(2 * time.Minute)
		pod := w.actor(1)
		pod.start()
		defer haltAll([]*actor{root, pod})
		if _, err := pod.Join(context.Background(), token, ""); err != nil {
			t.Fatal(err)
		}
		pod.awaitFindings(5 * time.Second)
		w.keepFindings(30*time.Second, []*actor{root, pod})
		pod.awaitFindings(15*time.Second, health.Expiring)
		w.keepFindings(30*time.Second, []*actor{pod}, health.Expiring)
	})
}
