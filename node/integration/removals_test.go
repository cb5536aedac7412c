package integration

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// A node reports a peer's eviction in an event, its status or a listing. If it crashes right after any such report, it
// still has the eviction when it restarts (requirement B9).
func TestRemovalIsSavedBeforeItIsReported(t *testing.T) {
	testenv.Medium(t)
	reports := map[string]func(tn *testNode, evictedID pki.ID) bool{
		"event":  func(tn *testNode, _ pki.ID) bool { return len(tn.eventDetails(gossip.KindEvicted)) > 0 },
		"status": (*testNode).hasRevocation,
		"listing": func(tn *testNode, _ pki.ID) bool {
			return len(testutil.Must(tn.parts.Evictor.Audit(tn.nw.t.Context(), false)).Verdicts) > 0
		},
	}
	for name, reported := range reports {
		t.Run(name, func(t *testing.T) {
			runNetwork(t, time.Millisecond, func(nw *testNetwork) {
				nodes := nw.startServers(3)
				root, observer, evictedID := nodes[0], nodes[1], nodes[2].ID()
				observer.slowDisk(40 * time.Millisecond)
				// Evict returns only after the observer's write, so it must not be awaited.
				ctx, cancel := context.WithCancel(nw.t.Context())
				var evicting sync.WaitGroup
				evicting.Go(func() { _ = root.Evict(ctx, evictedID, "stolen") })

				// Crash in the millisecond of the report. The root stops, so the eviction can come only from the disk.
				for i := 0; i < 1000 && !reported(observer, evictedID); i++ {
					nw.advance(time.Millisecond)
				}
				observer.crash()
				cancel()
				evicting.Wait()
				root.stop()
				observer.start()
				if !observer.hasRevocation(evictedID) {
					t.Error("the eviction is lost")
				}
			})
		})
	}
}

// While an eviction waits for a hung disk, the listings warn that a crash would undo it, and no event reports it. After
// the write, the event appears and the warning is gone.
func TestListingSaysThatARemovalIsNotSaved(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(4) // the last one confirms the eviction
		observer := nodes[1]
		observer.slowDisk(hung)
		nodes[0].evictAndWait(nodes[2], observer)
		expectContains(t, "the evictions", testutil.Must(observer.parts.Evictor.Audit(nw.t.Context(), false)).Gap, "a crash would undo")
		expectContains(t, "the members", fmt.Sprint(testutil.Must(observer.parts.Evictor.Admissions(nw.t.Context(), "")).Incomplete), "a crash would undo")
		eventsBeforeWrite := observer.eventDetails(gossip.KindEvicted)
		observer.slowDisk(0)
		gap := func() string { return testutil.Must(observer.parts.Evictor.Audit(nw.t.Context(), false)).Gap }
		nw.advance(time.Second)
		if len(eventsBeforeWrite) > 0 || len(observer.eventDetails(gossip.KindEvicted)) == 0 || gap() != "" {
			t.Errorf("events before the write: %q, after it: %q, gap %q; want events only after it, and no gap",
				eventsBeforeWrite, observer.eventDetails(gossip.KindEvicted), gap())
		}
	})
}

// A node receives 50 signed records in one second, one for each new standing token. It saves them all in at most 12
// writes.
func TestFloodOfRecordsCausesFewWrites(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		nw.advance(10 * time.Second)
		const count = 50
		before := nodes[1].parts.Loop.Counts().Saves
		for range count {
			nodes[0].newStandingToken(time.Hour)
			nw.advance(20 * time.Millisecond)
		}
		nw.advance(10 * time.Second)
		saved := testutil.Must(nodes[1].parts.Dir.Revocations(nodes[1].genesis()))
		if writes := nodes[1].parts.Loop.Counts().Saves - before; writes > 12 || len(saved) != count {
			t.Errorf("%d writes saved %d of %d records, want all in at most 12 writes", writes, len(saved), count)
		}
	})
}

// A provider or a caller is suspended while the other end loses its role or is evicted. The first calls after the
// suspension wait until the node has fetched that removal, and so never reach the backend (requirement B9).
func TestCallsWaitAfterASuspension(t *testing.T) {
	testenv.Long(t)
	for _, list := range []string{"role:web", "*"} {
		for _, sleeper := range []string{"provider", "caller"} {
			t.Run(list+" "+sleeper, func(t *testing.T) {
				runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) { nw.removeDuringSuspension(list, sleeper == "caller") })
			})
		}
	}
}

// removeDuringSuspension blocks one node's event loop while the other end of its calls loses access, and checks that no
// call then reaches the backend.
func (nw *testNetwork) removeDuringSuspension(list string, callerSleeps bool) {
	b := nw.backend()
	defer b.close()
	root := nw.startFounder()
	// The provider sleeps and the caller is removed, unless they are swapped below.
	sleeper := nw.joinServer(1, root, allowing(routing(b), list))
	removed := nw.joinServer(2, root, allowing(forwarding, list))
	defer stopAll([]*testNode{removed, sleeper, root})
	root.assignRoles(sleeper.ID(), "web")
	root.assignRoles(removed.ID(), "web")
	forward := nw.dialForward(removed.Info().Forwards[0])
	program := testutil.Must(removed.NewClientAllowing("g2g:///"+backendName, node.Allow(list)))
	defer forward.Close()
	defer program.Close()
	conns := []grpc.ClientConnInterface{forward, program}
	if !callerSleeps { // a balancer would avoid the sleeper
		conns = []grpc.ClientConnInterface{removed.dialPeer(sleeper.name), removed.dialPeer(sleeper.name)}
	}
	for _, conn := range conns {
		testutil.Must(ask(nw.t.Context(), conn, say, "hello"))
	}
	if callerSleeps {
		sleeper, removed = removed, sleeper
	}

	// The suspension lasts 5.4 s.
	sleeper.parts.Loop.Post(func(time.Time, *gossip.Machine) { nw.advance(5400 * time.Millisecond) })

	// Remove the role, or evict if the list allows everyone. Sign directly, because SetRoles and Evict would wait for the
	// sleeper.
	testutil.NoError(nw.t, root.parts.Loop.Do(nw.t.Context(), func(now time.Time, m *gossip.Machine) {
		if version := (pki.Revocation{}).Next(now); list != "*" {
			_ = m.SignGrants(now, pki.Grant{Chain: removed.parts.Self.Member().Chain().Hash(), Version: version})
		} else {
			r := pki.Revocation{Signer: root.parts.Self.Identity.Key(), Node: removed.ID(), Out: true, Version: version}
			_ = m.ApplyRevocation(now, testutil.Must(r.Sign(root.parts.Self.Identity, root.genesis().Network())))
		}
	}))

	// Call just before the sleeper resumes.
	nw.advance(5200 * time.Millisecond)
	results := make(chan error)
	for _, conn := range conns {
		go func() {
			_, err := ask(nw.t.Context(), conn, say, "secret")
			results <- err
		}()
	}
	if errs := []error{<-results, <-results}; slices.Contains(b.all(), "secret") {
		nw.t.Errorf("the backend was called: %v", errs)
	}
}

// A node misses an eviction while it is down, and the evicted member is the first to reach it after its restart. That
// member's query, transfer and call get nothing (requirement B9).
func TestEvictedMemberGetsNothingFromARestartedNode(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		root := nw.startFounder()
		web, evicted := nw.joinServer(1, root, withEcho), nw.joinServer(2, root)
		nw.advance(10 * time.Second)
		web.stop()
		expectUnconfirmed(t, root.Evict(nw.t.Context(), evicted.ID(), "laptop stolen"))

		// Delay the connection to the root, which has the eviction.
		dial := web.dial
		rootAddress := root.Info().Gossip
		web.dial = func(ctx context.Context, to string) (net.Conn, error) {
			if to == rootAddress {
				base.Sleep(ctx, 400*time.Millisecond)
			}
			return dial(ctx, to)
		}
		web.start()
		testutil.NoError(t, web.HandleQuery("restart", node.Allow("*"), func(context.Context, []byte) ([]byte, error) {
			t.Error("the handler ran")
			return nil, nil
		}))
		web.loadSamples(1, 10, 0)
		nw.waitFor(time.Second, "the evicted member reaches it", func() bool { return seesAlive(evicted, web) })
		conn := evicted.dialPeer(web.name)
		var attempts sync.WaitGroup
		attempts.Go(func() {
			_, _ = evicted.parts.Queries.Ask(nw.t.Context(), web.ID(), evicted.signed("restart", time.Now()), func(bool) {})
		})
		attempts.Go(func() {
			s := testutil.Must(gossippb.NewGossipClient(conn).Transfer(nw.t.Context()))
			_ = s.Send(&gossippb.TransferRequest{Room: 4096})
			if _, err := s.Recv(); !web.hasRevocation(evicted.ID()) {
				t.Errorf("a transfer did not wait: %v", err)
			}
		})
		if callEcho(conn, 0) == nil {
			t.Error("a call succeeded")
		}
		attempts.Wait()
	})
}

// A client switches to another standing token. Its open streams end at every provider once its current token lacks the
// required role, although most providers never receive a client's member record (requirement B9).
func TestTokenSwitchOfAClientEndsStreams(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		b := nw.backend()
		defer b.close()
		provides := allowing(routing(b), "role:web")
		servers := []*testNode{nw.startFounder(provides)}
		for i := range gossip.ClientServers + 1 {
			servers = append(servers, nw.joinServer(i+1, servers[0], provides))
		}
		defer stopAll(servers)
		token := func(roles ...string) pki.Token {
			return servers[0].newToken(node.NominateRequest{Mode: pki.Client, Standing: true, Life: time.Hour, Roles: roleSet(roles...)})
		}
		pod := testutil.Must(nw.joinWithToken(9, token("web").Reveal(), servers[0]))
		nw.settle()
		// The client loses the role by a switch to a token without it, or later by a change of its token's roles.
		for _, removeLater := range []bool{false, true} {
			var streams []chat
			for _, s := range servers {
				streams = append(streams, nw.chat(pod.dialPeer(s.name)))
			}
			expect := func(when string, code codes.Code) {
				for _, s := range streams {
					nw.expectCode(when, s.ping(), code)
				}
			}
			expect("before the switch", codes.OK)
			next := token("web")
			nw.settle() // a provider that lacks the grant of the new token ends the streams
			testutil.NoError(t, pod.parts.Enroller.UseToken(nw.t.Context(), next.Reveal(), ""))
			if removeLater {
				nw.advance(3 * time.Minute) // until the idle connections with the new chain are closed
				expect("with the same role", codes.OK)
				testutil.NoError(t, servers[0].SetRoles(nw.t.Context(), node.Grant{Token: next.ID().String()}))
			} else {
				testutil.NoError(t, pod.parts.Enroller.UseToken(nw.t.Context(), token("other").Reveal(), ""))
			}
			nw.advance(time.Second)
			expect("without the role", codes.PermissionDenied)

			// Restore the role for the next round.
			testutil.NoError(t, pod.parts.Enroller.UseToken(nw.t.Context(), token("web").Reveal(), ""))
			nw.settle()
		}
	})
}
