package integration

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// mustReach fails the test unless a default query is complete and reaches want members.
func (tn *testNode) mustReach(want int) {
	tn.nw.t.Helper()
	if r, err := tn.Query(context.Background(), node.Query{}); err != nil || r.Coverage != fanout.Complete || len(r.Answers) != want {
		tn.nw.t.Errorf("query from %s: %d answers, want %d: %v", tn.name, len(r.Answers), want, err)
	}
}

// From the moment that a node has joined or restarted, its own queries reach every member, and the queries of others
// reach it (M17). A query reports partial coverage right after a crash, and unknown coverage on an isolated node.
func TestQueriesAcrossJoinsAndRestarts(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 40*time.Millisecond, func(nw *testNetwork) {
		nodes := []*testNode{nw.startFounder()}
		nodes[0].mustReach(1)
		for i := 1; i < 6; i++ {
			nodes = append(nodes, nw.joinServer(i, nodes[i/2]))
			nodes[0].mustReach(i + 1)
			nodes[i].mustReach(i + 1)
		}
		nw.advance(10 * time.Second)
		nodes[3].kill()
		result, err := nodes[0].Query(context.Background(), node.Query{})
		if !errors.Is(err, node.ErrIncomplete) || result.Coverage != fanout.Partial || len(result.Missed) != 1 || result.Missed[0].Name != "n3" ||
			len(result.Reached) != 5 {
			t.Errorf("right after a crash: got %v, coverage %s, missed %v; want ErrIncomplete and partial coverage that misses n3",
				err, result.Coverage, result.Missed)
		}
		nw.waitForAlivePeers(30*time.Second, slices.Concat(nodes[:3], nodes[4:]), 4) // a member that still lists n3 reports it as missed
		if result, err := nodes[0].Query(context.Background(), node.Query{}); !errors.Is(err, node.ErrIncomplete) ||
			result.Coverage != fanout.Complete || len(result.Answers) != 5 {
			t.Errorf("with a dead member: got %v, coverage %s, %d answers; want ErrIncomplete, complete coverage and 5 answers",
				err, result.Coverage, len(result.Answers))
		}
		nw.advance(20 * time.Second) // failed connections now wait for seconds between attempts
		nodes[3].start()
		nodes[3].mustReach(6)
		nw.waitForAlivePeers(30*time.Second, nodes, 5)
		for _, tn := range nodes {
			tn.mustReach(6)
		}

		// The founder restarts alone.
		stopAll(nodes)
		nodes[0].start()
		if result, err := nodes[0].Query(context.Background(), node.Query{}); !errors.Is(err, node.ErrIncomplete) ||
			result.Coverage != fanout.Unknown || len(result.Answers) != 1 {
			t.Errorf("on an isolated node: got %v, coverage %s, %d answers; want ErrIncomplete, unknown coverage and 1 answer",
				err, result.Coverage, len(result.Answers))
		}
		nodes[0].stop()
	})
}

// If one node's handler is too slow, a query misses only that node's answer, even over new connections with long round
// trips.
func TestOneSlowHandler(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 40*time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(8)
		for i, tn := range nodes {
			if err := tn.HandleQuery("load", node.Allow("*"), func(context.Context, []byte) ([]byte, error) {
				if i == 7 {
					nw.advance(3 * time.Second) // longer than the default budget of a query
				}
				return nil, nil
			}); err != nil {
				t.Fatal(err)
			}
		}
		for _, tn := range nodes {
			r, err := tn.Query(context.Background(), node.Query{Name: "load"})
			wantMissed := []fanout.Member{{ID: nodes[7].ID(), Name: "n7", Reason: fanout.Timeout}}
			if !errors.Is(err, node.ErrIncomplete) || len(r.Answers) != 7 || !slices.Equal(r.Missed, wantMissed) {
				t.Errorf("query from %s: got %v, %d answers, missed %v; want 7 answers and a timeout for n7",
					tn.name, err, len(r.Answers), r.Missed)
			}
		}
		nw.advance(3 * time.Second)
		stopAll(nodes)
	})
}

// Sequential queries are not limited. Concurrent ones beyond the limit wait for their turn, and fail with ErrBusy if
// their budget is too short for that.
func TestQueriesUnderLoad(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		const sequential = 2048
		for i := range sequential {
			if _, err := nodes[0].Query(context.Background(), node.Query{Budget: fanout.MaxBudget}); err != nil {
				t.Fatalf("sequential query %d: %v", i, err)
			}
		}

		// Three times as many queries as may run at once take a second each, so the last ones wait for two seconds.
		if err := nodes[1].HandleQuery("slow", node.Allow("*"), func(context.Context, []byte) ([]byte, error) { nw.advance(time.Second); return nil, nil }); err != nil {
			t.Fatal(err)
		}
		for budget, wantBusy := range map[time.Duration]bool{10 * time.Second: false, 1500 * time.Millisecond: true} {
			var all sync.WaitGroup
			errs := make([]error, 3*engine.MaxRunningPeer)
			for i := range errs {
				all.Go(func() {
					var r fanout.Result
					r, errs[i] = nodes[0].Query(context.Background(), node.Query{Name: "slow", Budget: budget})
					succeeded, answered := errs[i] == nil, len(r.Answers) == 1
					if succeeded != answered || (!succeeded && !errors.Is(errs[i], node.ErrBusy)) {
						t.Errorf("got %d answers, missed %v, error %v; want either one answer or ErrBusy",
							len(r.Answers), r.Missed, errs[i])
					}
				})
			}
			all.Wait()
			if (errors.Join(errs...) != nil) != wantBusy {
				t.Errorf("with a budget of %s: got %v, want ErrBusy: %t", budget, errors.Join(errs...), wantBusy)
			}
			nw.advance(2 * time.Second)
		}
		stopAll(nodes)
	})
}

// Queries, listings and broadcasts on an evicted node fail with ErrRefused, whether it was running or stopped when it
// was evicted.
func TestQueryOnAnEvictedNode(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(4)
		running, stopped := nodes[2], nodes[3]
		stoppedID := stopped.ID()
		stopped.stop()
		if err := errors.Join(nodes[0].Evict(context.Background(), running.ID(), ""),
			nodes[0].Evict(context.Background(), stoppedID, "")); err != nil {
			t.Fatal(err)
		}
		nw.advance(100 * time.Millisecond)
		expectRefused := func(tn *testNode) {
			t.Helper()
			_, err := tn.Query(context.Background(), node.Query{})
			_, listErr := tn.AllPeers(context.Background(), nil)
			if !errors.Is(err, node.ErrRefused) || !strings.Contains(err.Error(), "no longer a member") || !errors.Is(listErr, node.ErrRefused) {
				t.Errorf("%s: Query returned %v and AllPeers %v, want ErrRefused from both", tn.name, err, listErr)
			}
			if err := tn.Broadcast(context.Background(), "deploy", nil); !errors.Is(err, node.ErrRefused) || errors.Is(err, node.ErrInvalid) {
				t.Errorf("Broadcast on %s: got %v, want ErrRefused and not ErrInvalid", tn.name, err)
			}
		}
		expectRefused(running)
		running.stop()
		stopped.start()
		expectRefused(stopped)
		nodes[0].mustReach(2)
		stopAll([]*testNode{nodes[0], nodes[1], stopped})
	})
}

// On every node, AllPeers lists a member that has left and a client, even if the client is connected only to other nodes.
// It also filters by tag, and rejects an invalid tag.
func TestAllPeers(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(6)
		client := nw.joinClient(9, nodes[0], func(tn *testNode) { tn.cfg.Tags = []string{"role=laptop"} })
		nw.advance(2 * time.Minute)
		nodes[5].stop()
		nw.advance(time.Second)
		for _, a := range nodes[:5] {
			list, err := a.AllPeers(context.Background(), nil)
			var got []string
			for _, p := range list.Peers {
				got = append(got, fmt.Sprint(p.Name, " ", p.Mode, " ", p.State))
			}
			if err != nil || list.Coverage != fanout.Complete || len(got) != 6 || got[4] != "n5 server left" || got[5] != "n9 client alive" {
				t.Errorf("AllPeers on %s: got %v, %s, %q; want a complete list of 6, with n5 left and n9 alive",
					a.name, err, list.Coverage, got)
			}
			if list, err := a.AllPeers(context.Background(), map[string]string{"role": "laptop"}); err != nil || len(list.Peers) != 1 {
				t.Errorf("AllPeers by tag on %s: got %v, %+v; want one peer", a.name, err, list)
			}
		}
		if _, err := nodes[0].AllPeers(context.Background(), map[string]string{"": "x"}); !errors.Is(err, node.ErrInvalid) {
			t.Errorf("AllPeers with an invalid tag: got %v, want ErrInvalid", err)
		}
		stopAll(append(nodes[:5], client))
	})
}

// Fifty nodes behind one address start at the same moment, and all become members (B5).
func TestFleetJoinsFromOneAddress(t *testing.T) {
	testenv.Long(t)
	const count = 50
	for _, req := range []node.NominateRequest{{Standing: true, Life: time.Hour}, {Uses: count}} {
		runNetwork(t, time.Millisecond, func(nw *testNetwork) {
			nodes := []*testNode{nw.startFounder()}
			token := nodes[0].newToken(req).Reveal()
			sharedHost := nw.net.Host("10.9.0.1")
			var all sync.WaitGroup
			for i := range count {
				tn := nw.newNode(1 + i)
				tn.host, tn.bind, tn.dial = sharedHost, sharedHost.Listen, sharedHost.Dial
				tn.cfg.Gossip.Listen, tn.cfg.Register.Listen = "10.9.0.1:0", "10.9.0.1:0"
				nodes = append(nodes, tn)
				all.Go(func() {
					ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
					defer cancel()
					if err := tn.startWith(ctx, node.Options{Token: token}); err != nil {
						t.Errorf("standing %t: %s: %v", req.Standing, tn.name, err)
					}
				})
			}
			all.Wait()
			if !t.Failed() {
				nw.waitForAlivePeers(time.Minute, nodes[:1], count)
			}
			for _, tn := range nodes[1:] {
				if tn.Node != nil { // nil if its start has failed
					all.Go(func() { _ = tn.Close() })
				}
			}
			all.Wait()
			nodes[0].stop()
		})
	}
}

// While a token's nominator is down, Join reports a refusal, but Start keeps trying until the nominator is back. Start
// does give up on a token that the nominator never issued.
func TestStartWaitsForTheNominator(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		token := nodes[0].newToken(node.NominateRequest{})
		nw.advance(10 * time.Second)
		nodes[0].kill()
		joiner := nw.newNode(2)
		started := make(chan error, 1)
		go func() {
			started <- joiner.startWith(context.Background(), node.Options{Token: token.Reveal(), At: nodes[1].Info().Register})
		}()
		nw.advance(20 * time.Second)
		nodes[0].start()
		if err := <-started; err != nil {
			t.Error(err)
		} else if err := joiner.Close(); err != nil {
			t.Error(err)
		}
		neverIssued := testutil.Must(pki.NewToken(rand.Reader, pki.Server, time.Now().Add(time.Hour),
			nodes[0].parts.Self.Member().Genesis.Network(), nodes[0].ID(), token.Addresses))
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := nw.newNode(3).startWith(ctx, node.Options{Token: neverIssued.Reveal()}); !errors.Is(err, node.ErrRefused) ||
			ctx.Err() != nil {
			t.Errorf("a token that nobody issued must be refused at once: %v", err)
		}
		stopAll(nodes)
	})
}

// Revoking a standing token keeps the members that joined with it, including a client that the token's issuer does not
// list as a peer.
func TestRevokedTokenKeepsUnlistedMembers(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		token := nodes[0].newToken(node.NominateRequest{Standing: true, Mode: pki.Client, Life: time.Hour})
		nw.advance(time.Second)
		// The client cannot dial the issuer, and joins through the other server.
		client := nw.newNode(2)
		issuerAddress := nodes[0].Info().Gossip
		dial := client.dial
		client.dial = func(ctx context.Context, address string) (net.Conn, error) {
			if address == issuerAddress {
				return nil, net.ErrClosed
			}
			return dial(ctx, address)
		}
		client.start()
		testutil.Must(client.Join(context.Background(), token, nodes[1].Info().Register))
		nw.advance(5 * time.Second)
		if peers := testutil.Must(nodes[0].Peers(context.Background())); len(peers) != 1 {
			t.Fatalf("the issuer lists %v, want only the other server", peers)
		}
		client.mustReach(3) // itself, and the issuer through its only peer
		testutil.Must(nodes[0].Revoke(context.Background(), token.ID().String()))
		nw.advance(5 * time.Second)
		client.mustReach(3)
		stopAll(append(nodes, client))
	})
}

// Revoking a token, or evicting a node while keeping its descendants, needs a list of the members to keep. An isolated
// node cannot get that list, so it refuses both instead of dropping members. A plain eviction by ID needs no list, and
// succeeds at once.
func TestEvictionsWithoutAList(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		token := founder.newToken(node.NominateRequest{Standing: true, Life: time.Hour})
		parent := nw.joinServer(1, founder)
		child := nw.joinServer(2, parent)
		parentID := parent.ID()
		stopAll([]*testNode{founder, parent, child})
		// The founder restarts alone, and all its dials hang.
		founder.dial = func(ctx context.Context, _ string) (net.Conn, error) { <-ctx.Done(); return nil, ctx.Err() }
		founder.start()
		_, err := founder.Revoke(context.Background(), token.ID().String())
		_, keepErr := founder.parts.Evictor.ApplyRevocation(context.Background(),
			members.RevocationRequest{RevocationRequest: gossip.RevocationRequest{Peer: parentID, KeepOthers: true}})
		if !errors.Is(err, node.ErrUnreachable) || !errors.Is(keepErr, node.ErrUnreachable) {
			t.Errorf("on an isolated node: revoke: %v; evict and keep others: %v; want ErrUnreachable from both", err, keepErr)
		}
		founder.stop()
		founder.start()
		ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
		defer cancel()
		if err := founder.Evict(ctx, parentID, ""); err != nil {
			t.Errorf("evict by ID: %v", err)
		}
		founder.stop()
	})
}

// A node that keeps crashing stays marked dead for a while after each restart. Queries include it.
func TestQueriesIncludeAFlappingNode(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(4)
		roundsMarkedDead := 0
		for range 7 {
			nodes[3].kill()
			nw.advance(3 * time.Second)
			nodes[3].start()
			nw.advance(time.Second)
			if nodes[0].alivePeers() == 2 { // n3 is running, but still marked dead
				roundsMarkedDead++
			}
			nodes[0].mustReach(4)
			nw.waitForAlivePeers(time.Minute, nodes, 3)
			nw.advance(2 * time.Second)
		}
		if roundsMarkedDead == 0 {
			t.Error("the node was never held as dead, so the test shows nothing")
		}
		stopAll(nodes)
	})
}
