package integration

import (
	"net/netip"
	"path"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/nodetest/memnet"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

func (tn *testNode) traffic() transport.Traffic { return tn.parts.Self.Member().Registry.Traffic() }

// trafficOf sums up the socket writes and bytes of some nodes, and their calls by method.
func trafficOf(nodes []*testNode) map[string]float64 {
	sums := map[string]float64{}
	for _, tn := range nodes {
		traffic := tn.traffic()
		sums["writes"] += float64(traffic.Socket.Writes + traffic.Handshake.Writes)
		sums["bytes"] += float64(traffic.Socket.Written + traffic.Handshake.Written)
		sums["handshakes"] += float64(traffic.Dialled)
		for _, m := range traffic.Methods {
			if m.Asked.Count > 0 {
				sums[path.Base(m.Method)] += float64(m.Asked.Count)
			}
		}
	}
	return sums
}

// idleRates waits for a period, and returns the rates of trafficOf per node and second.
func (nw *testNetwork) idleRates(period time.Duration, nodes []*testNode) map[string]float64 {
	before := trafficOf(nodes)
	nw.advance(period)
	rates := trafficOf(nodes)
	for name := range rates {
		rates[name] = (rates[name] - before[name]) / period.Seconds() / float64(len(nodes))
	}
	return rates
}

// An idle member sends one heartbeat per second and little else.
func TestIdleTraffic(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	for _, count := range testenv.ByTier(nil, []int{8}, []int{8, 32, 64}) {
		runNetwork(t, time.Millisecond, func(nw *testNetwork) {
			nodes := nw.startServers(count)
			nw.advance(5 * time.Minute)
			rates := nw.idleRates(4*time.Minute, nodes)
			t.Logf("%d members: %.0f bytes in %.2f writes per second", count, rates["bytes"], rates["writes"])
			if rates["Probe"] > 0.01 || rates["writes"] > 1.8 {
				t.Errorf("%d members: got %.2f probes and %.2f writes per second, want at most 0.01 and 1.8", count, rates["Probe"], rates["writes"])
			}
			stopAll(nodes)
		})
	}
}

// A server keeps a connection alive once a minute if a NAT may be on its path, and closes it when the pings go
// unanswered. Between advertised addresses, it pings less often.
func TestKeepaliveFollowsThePath(t *testing.T) {
	testenv.Medium(t)
	rarely := func(tn *testNode) {
		tn.cfg.Gossip.Interval = 5 * time.Minute
		tn.cfg.Signature.Period = 5 * time.Minute
	}
	for name, test := range map[string]struct {
		join        func(*testNetwork, int, *testNode, ...func(*testNode)) *testNode
		least, most time.Duration // of the longest silence
	}{
		"client": {(*testNetwork).joinClient, 50 * time.Second, 62 * time.Second},
		"server": {(*testNetwork).joinServer, 90 * time.Second, 202 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				var delay atomic.Int64
				nw := &testNetwork{t: t, net: memnet.New(func(_, _ netip.Addr) time.Duration { return time.Duration(delay.Load()) })}
				server := nw.startFounder(rarely)
				device := test.join(nw, 1, server, rarely)
				nw.advance(time.Minute)

				var longest time.Duration
				for end := time.Now().Add(10 * time.Minute); time.Now().Before(end); {
					reads := device.traffic().Socket.Reads
					longest = max(longest, nw.waitFor(5*time.Minute, "the device hears", func() bool { return device.traffic().Socket.Reads > reads }))
				}
				if longest < test.least || longest > test.most {
					t.Errorf("the longest silence lasted %s, want %s to %s", longest, test.least, test.most)
				}

				if name == "client" {
					delay.Store(int64(2 * time.Minute))
					registry := server.parts.Self.Member().Registry
					nw.waitFor(75*time.Second, "the server closes the connection", func() bool { return len(registry.Chains()) == 0 })
					delay.Store(0)
					nw.advance(2 * time.Minute)
				}
				stopAll([]*testNode{server, device})
			})
		})
	}
}

// The stream of heartbeats is no call in flight. A node with services keeps it open, and stops without waiting for it.
func TestHeartbeatStreamIsNoCall(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		provider := nw.startFounder()
		nodes := []*testNode{provider, nw.joinServer(1, provider)}
		listener := testutil.Must(provider.Listen("db", node.Allow("*")))
		nw.advance(2 * time.Minute)
		if rates := nw.idleRates(2*time.Minute, nodes); rates["Probe"] > 0 || rates["handshakes"] > 0 {
			t.Errorf("got %.2f probes and %.2f handshakes per second, want none", rates["Probe"], rates["handshakes"])
		}

		testutil.NoError(t, listener.Close())
		began := time.Now()
		stopAll(nodes)
		if took := time.Since(began); took > time.Second {
			t.Errorf("the nodes stopped after %s, want at most a second", took)
		}
	})
}
