package integration

import (
	"context"
	"crypto/rand"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/time/rate"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/queries"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// partialView wraps a node's query carrier to report only its peers, so that the view does not count as complete.
type partialView struct{ *queries.Queries }

func (c partialView) Neighborhood(ctx context.Context) (*engine.Neighborhood, error) {
	near, err := c.Queries.Neighborhood(ctx)
	if err != nil {
		return nil, err
	}
	return &engine.Neighborhood{Peers: near.Peers}, nil
}

// floodQuery sends a complete query by flooding, as a node does in a network that is larger than its view.
func (tn *testNode) floodQuery(q node.Query) fanout.Result {
	engine := engine.New(engine.Config{ID: tn.ID(), Carrier: partialView{tn.parts.Queries}, IDs: rand.Reader})
	return testutil.Must(engine.Query(context.Background(), q))
}

// applicationConnections counts the established application connections from callers to peers.
func applicationConnections(callers []*testNode, peers ...*testNode) (count int) {
	for _, caller := range callers {
		for _, peer := range peers {
			if caller.parts.Queries.Warm(peer.ID()) {
				count++
			}
		}
	}
	return count
}

// A flooded query opens no connection, whether a server or a client starts it, and its result names a member that is down
// (requirement M13).
func TestFloodUsesOpenConnections(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		servers := nw.startServers(8)
		client := nw.joinClient(8, servers[0])
		nw.advance(30 * time.Second)
		for origin, wantAnswers := range map[*testNode]int{servers[0]: 8, client: 9} {
			if r := origin.floodQuery(node.Query{}); r.Coverage != fanout.Complete || len(r.Answers) != wantAnswers {
				t.Errorf("query from %s: got %s with %d answers, want complete with %d",
					origin.name, r.Coverage, len(r.Answers), wantAnswers)
			}
		}
		if opened := applicationConnections(append(servers, client), servers...); opened != 0 {
			t.Errorf("the queries opened %d connections", opened)
		}
		servers[7].kill()
		if r := servers[0].floodQuery(node.Query{}); r.Coverage != fanout.Partial || len(r.Missed) != 1 || r.Missed[0].Name != "n7" {
			t.Errorf("without n7: got %s, missed %v; want partial coverage that misses n7", r.Coverage, r.Missed)
		}
	})
}

// Gossip connections have priority at a relay. A flooded query must not use that priority, so it reaches a relayed member
// over an application connection.
func TestFloodAvoidsRelayedGossipConnections(t *testing.T) {
	testenv.Medium(t)
	runNATNetwork(t, natNetwork{}, 3, 1, func(n *natNetwork) {
		n.advance(2 * time.Minute) // idle connections close
		r := n.public[0].floodQuery(node.Query{})
		if opened := applicationConnections(n.public, n.edges...); r.Coverage != fanout.Complete || len(r.Answers) != 4 || opened == 0 {
			t.Errorf("got %s with %d answers and %d application connections to the edge, want complete with 4 and at least one connection",
				r.Coverage, len(r.Answers), opened)
		}
	})
}

// Heavy floods move to the application connection, and cause no false death at 128 kbit/s.
func TestHeavyFloodsLeaveTheGossipConnection(t *testing.T) {
	testenv.Medium(t)
	for name, c := range map[string]struct{ queries, question, answer int }{
		"large answer":  {queries: 1, answer: 300 << 10},
		"large payload": {queries: 1, question: fanout.MaxQuestion},
		"many queries":  {queries: transport.MaxStreams},
	} {
		t.Run(name, func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				peer := nw.startFounder()
				link := rate.NewLimiter(rate.Inf, packetSize)
				origin := nw.joinServer(1, peer, func(tn *testNode) { tn.behind(link) })
				testutil.NoError(t, peer.HandleQuery("ask", node.Allow("*"), func(context.Context, []byte) ([]byte, error) { return make([]byte, c.answer), nil }))
				nw.advance(30 * time.Second)
				link.SetLimit(16_000) // bytes per second
				var all sync.WaitGroup
				for range c.queries {
					all.Go(func() {
						if r := origin.floodQuery(node.Query{Name: "ask", Question: make([]byte, c.question), Budget: fanout.MaxBudget}); len(r.Answers) != 1 {
							t.Errorf("the query missed %v, want one answer", r.Missed)
						}
					})
					nw.advance(time.Microsecond)
				}
				all.Wait()
				if !origin.parts.Queries.Warm(peer.ID()) {
					t.Error("no application connection is open")
				}
				if dead := slices.Concat(origin.eventDetails(gossip.KindDead), peer.eventDetails(gossip.KindDead)); len(dead) > 0 {
					t.Errorf("false deaths: %q", dead)
				}
				link.SetLimit(rate.Inf)
				stopAll([]*testNode{origin, peer})
				nw.advance(time.Second) // for the reads that are still waiting for the link
			})
		})
	}
}
