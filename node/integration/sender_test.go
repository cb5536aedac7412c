package integration

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// whoAsks answers a query with the ID of its sender.
func whoAsks(ctx context.Context, _ []byte) ([]byte, error) {
	caller, ok := node.SenderFrom(ctx)
	if !ok {
		return []byte("unknown"), nil
	}
	return []byte(caller.ID.String()), nil
}

// signed returns a query that the node signed at the given time, in the form in which a relay passes it on.
func (tn *testNode) signed(name string, at time.Time) engine.Request {
	query := fanout.Query{Name: name, Question: []byte("now"), Fanout: 1, Budget: 4 * time.Second}
	r := engine.Request{Query: query, Hops: engine.MaxHops, Room: engine.MaxRoom}
	_, _ = rand.Read(r.ID[:])
	m := tn.parts.Self.Member()
	q := pki.Query{ID: r.ID, Time: at.UnixMilli(), Name: r.Name, Payload: r.Question}
	r.Proof = testutil.Must(q.Sign(tn.parts.Self.Identity, m.Genesis.Network(), m.Chain())).Bytes()
	return r
}

// wrapped returns a signed request in the form that release 0.8 uses for g2g query --signed and g2g forget.
func wrapped(r engine.Request) engine.Request {
	size := binary.BigEndian.AppendUint16(nil, uint16(len(r.Proof)))
	r.Question = slices.Concat(size, r.Proof, []byte(r.Name+"\n"), r.Question)
	r.Name = "g2g.signed"
	r.Proof = nil
	return r
}

// relayQuery sends a request to a peer, and returns that peer's answer or error.
func (tn *testNode) relayQuery(r engine.Request, to *testNode) string {
	tn.nw.t.Helper()
	response, err := tn.parts.Queries.Ask(context.Background(), to.ID(), r, func(bool) {})
	testutil.NoError(tn.nw.t, err)
	for _, answer := range response.Answers {
		if answer.ID == to.ID() {
			return string(answer.Body) + answer.Error
		}
	}
	return "no answer"
}

// A handler from HandleSignedQuery runs once for each genuine query of an allowed member, and for nothing else, even
// across restarts. An ordinary handler runs for unsigned queries too, but learns the sender only if it is proven. Neither
// runs for an evicted member.
func TestSignedQueries(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(4)
		root, ops, relay, web := nodes[0], nodes[1], nodes[2], nodes[3]
		handle := func() {
			testutil.NoError(t, web.HandleSignedQuery("restart", whoAsks, ops.ID()))
			testutil.NoError(t, web.HandleQuery("open", node.Allow("*"), whoAsks))
		}
		handle()
		genuine := ops.signed("restart", time.Now())
		for what, c := range map[string]struct {
			change func(*engine.Request)
			want   string
		}{
			"unsigned":      {func(r *engine.Request) { r.Proof = nil }, "not signed"},
			"other payload": {func(r *engine.Request) { r.Question = []byte("never") }, "altered"},
			"other name":    {func(r *engine.Request) { r.Name = "open" }, "altered"},
			"other ID":      {func(r *engine.Request) { r.ID[1]++ }, "altered"},
			"other time":    {func(r *engine.Request) { r.Proof[7]++ }, "altered"},
			"short proof":   {func(r *engine.Request) { r.Proof = r.Proof[:9] }, "altered"},
			"expired":       {func(r *engine.Request) { *r = ops.signed(r.Name, time.Now().Add(-engine.SignedQueryLife-time.Second)) }, "expired"},
			"other sender":  {func(r *engine.Request) { *r = relay.signed(r.Name, time.Now()) }, "does not accept"},
		} {
			r := ops.signed("restart", time.Now())
			c.change(&r)
			expectContains(t, what, relay.relayQuery(r, web), c.want)

			r = ops.signed("restart", time.Now())
			c.change(&r)
			expectContains(t, what+", wrapped", relay.relayQuery(wrapped(r), web), c.want)
		}
		expectContains(t, "wrapped", relay.relayQuery(wrapped(ops.signed("restart", time.Now())), web), ops.ID().String())

		// A copy without the signature must not make the genuine query look like a replay.
		stripped := genuine
		stripped.Proof = nil
		expectContains(t, "an unsigned copy", relay.relayQuery(stripped, web), "not signed")
		expectContains(t, "the genuine query after that copy", relay.relayQuery(genuine, web), ops.ID().String())
		nw.advance(time.Minute)
		expectContains(t, "replayed", relay.relayQuery(genuine, web), "received before")
		for _, damaged := range []bool{false, true} {
			web.kill()
			if damaged {
				testutil.NoError(t, os.WriteFile(filepath.Join(web.dir, store.QueriesFile), []byte("?"), 0o600))
			}
			web.start()
			handle()
			nw.waitForAlivePeers(time.Minute, nodes, 3)
			expectContains(t, "replayed after a restart", relay.relayQuery(genuine, web), "received before")
			expectContains(t, "new after a restart", relay.relayQuery(ops.signed("restart", time.Now()), web), ops.ID().String())
		}

		// The ordinary handler. Each variant gets a new query ID, so that it is not a duplicate.
		open := ops.signed("open", time.Now())
		expectContains(t, "an open handler", relay.relayQuery(open, web), ops.ID().String())
		expectContains(t, "an open handler, expired", relay.relayQuery(ops.signed("open", time.Now().Add(-time.Hour)), web), "unknown")
		open.ID[1], open.Proof = open.ID[1]+1, nil
		expectContains(t, "an open handler, unsigned", relay.relayQuery(open, web), "unknown")
		open.ID[1], open.Hops = open.ID[1]+1, 1
		expectContains(t, "an open handler, unsigned from the sender", relay.relayQuery(open, web), relay.ID().String())

		root.evictAndWait(ops, web)
		for _, name := range []string{"restart", "open"} {
			expectContains(t, "evicted", relay.relayQuery(ops.signed(name, time.Now()), web), "no longer a member")
			expectContains(t, "evicted, wrapped", relay.relayQuery(wrapped(ops.signed(name, time.Now())), web), "no longer a member")
		}
		stopAll(nodes)
	})
}

// A handler from SetQueryHandlers requires a signature and rejects replays while its allow list is restricted, and stops
// doing so when the list allows everyone. A failed replacement keeps the earlier handlers.
func TestReplacedQueryHandlers(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(3)
		ops, relay, web := nodes[0], nodes[1], nodes[2]
		setHandler := func(name string, list config.AllowList) error {
			return web.SetQueryHandlers(map[string]config.AllowList{name: list}, func(ctx context.Context, _ []byte) ([]byte, error) {
				return []byte("ran"), web.AuthorizeQuery(ctx, list) // a second check is not a replay
			})
		}
		strip := func(r engine.Request) engine.Request { r.Proof = nil; return r }
		testutil.NoError(t, setHandler("restart", config.Allow(config.AnyMember)))
		testutil.NoError(t, setHandler("restart", config.Allow(ops.ID().String())))
		testutil.NoError(t, web.HandleQuery("taken", node.Allow("*"), whoAsks))
		if setHandler("taken", config.Allow(config.AnyMember)) == nil {
			t.Error("a handler of HandleQuery was replaced")
		}
		genuine := ops.signed("restart", time.Now())
		expectContains(t, "an unsigned copy", relay.relayQuery(strip(genuine), web), "not signed")
		expectContains(t, "the genuine query after that copy", relay.relayQuery(genuine, web), "ran")
		nw.advance(time.Minute)
		expectContains(t, "replayed", relay.relayQuery(genuine, web), "received before")
		testutil.NoError(t, setHandler("restart", config.Allow(config.AnyMember)))
		expectContains(t, "open again", relay.relayQuery(strip(ops.signed("restart", time.Now())), web), "ran")
		stopAll(nodes)
	})
}

// Every handler learns who started a query, whether the query is complete or sampled, or has tags.
func TestQueryNamesItsSender(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(5)
		for _, a := range nodes {
			testutil.NoError(t, a.HandleSignedQuery("whoami", whoAsks, nodes[1].ID()))
			testutil.NoError(t, a.SetTags(context.Background(), map[string]string{"zone": "eu"}))
		}
		nw.advance(5 * time.Second)
		for _, q := range []node.Query{
			{Question: make([]byte, fanout.MaxQuestion)}, {Fanout: 1},
			{Fanout: 1, Tags: map[string]string{"zone": "eu"}},
		} {
			q.Name = "whoami"
			result := testutil.Must(nodes[1].Query(context.Background(), q))
			if len(result.Answers) < 3 {
				t.Errorf("fan-out %d, tags %v: got %d answers, want at least 3", q.Fanout, q.Tags, len(result.Answers))
			}
			for _, a := range result.Answers {
				expectContains(t, a.Name, string(a.Body)+a.Error, nodes[1].ID().String())
			}
		}
		stopAll(nodes)
	})
}

// broadcasts returns the broadcasts that the node has delivered since it started.
func (tn *testNode) broadcasts() (list []node.Event) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
	defer cancel()
	for e := range tn.EventsAfter(ctx, 0) {
		if e.Kind == node.EventBroadcast {
			list = append(list, e)
		}
	}
	return list
}

// checkSender authorizes a broadcast with a list that names its sender.
func (tn *testNode) checkSender(e node.Event) error {
	return tn.AuthorizeBroadcast(e, node.Allow(e.Peer.String()))
}

// AuthorizeBroadcast refuses a queued broadcast once its sender is evicted. If that identity joins again through another member,
// AuthorizeBroadcast returns ErrEvictedID until the evictor vouches for it.
func TestSenderIsCheckedAgain(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx := context.Background()
		root := nw.startFounder()
		evictor := nw.joinServer(1, root)
		ops, web := nw.joinServer(2, evictor), nw.joinServer(3, evictor)
		nw.waitForAlivePeers(time.Minute, []*testNode{root, evictor, ops, web}, 3)
		testutil.NoError(t, web.HandleSignedQuery("restart", whoAsks, ops.ID()))
		testutil.NoError(t, ops.Broadcast(ctx, "deploy", nil))
		nw.waitFor(time.Minute, "the broadcast arrives", func() bool { return len(web.broadcasts()) == 1 })
		queued := web.broadcasts()[0]
		testutil.NoError(t, web.checkSender(queued))
		evictor.evictAndWait(ops, root, web)
		if err := web.checkSender(queued); err == nil || errors.Is(err, node.ErrEvictedID) {
			t.Errorf("AuthorizeBroadcast after the eviction: got %v, want an error other than ErrEvictedID", err)
		}

		// The evicted identity joins again, through the root.
		ops.stop()
		rejoined := nw.newNode(4)
		key := testutil.Must(os.ReadFile(filepath.Join(ops.dir, store.IdentityFile)))
		testutil.NoError(t, os.WriteFile(filepath.Join(rejoined.dir, store.IdentityFile), key, 0o600))
		rejoined.start()
		testutil.NoError(t, rejoined.joinVia(root.newStandingToken(time.Hour), root))
		nodes := []*testNode{root, evictor, web, rejoined}
		nw.waitForAlivePeers(time.Minute, nodes, 3)
		testutil.NoError(t, rejoined.Broadcast(ctx, "deploy", nil))
		nw.waitFor(time.Minute, "the second broadcast arrives", func() bool { return len(web.broadcasts()) == 2 && len(root.broadcasts()) == 2 })
		for _, a := range []*testNode{web, root} { // a descendant and an ancestor of the evictor
			if err := a.checkSender(a.broadcasts()[1]); !errors.Is(err, node.ErrEvictedID) {
				t.Errorf("AuthorizeBroadcast on %s: got %v, want ErrEvictedID", a.name, err)
			}
		}
		expectContains(t, "its query", root.relayQuery(rejoined.signed("restart", time.Now()), web), node.ErrEvictedID.Error())
		testutil.NoError(t, evictor.Vouch(ctx, rejoined.ID()))
		nw.waitFor(time.Minute, "the ID is trusted again", func() bool { return web.checkSender(web.broadcasts()[1]) == nil })
		stopAll(nodes)
	})
}

// A node that was down during an eviction runs no query and delivers no broadcast of the evicted member, even if that
// member is the first to reach it. The broadcasts of other members wait and are delivered later, even if the node restarts
// meanwhile.
func TestReturningNodeFetchesEvictionsFirst(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx := context.Background()
		nodes := nw.startServers(3)
		root, ops, web := nodes[0], nodes[1], nodes[2]
		nw.advance(10 * time.Second)
		testutil.NoError(t, ops.Broadcast(ctx, "before", nil))
		nw.waitFor(time.Minute, "the broadcast arrives", func() bool { return len(web.broadcasts()) == 1 })

		// web misses two broadcasts, and the eviction of the second one's sender.
		web.stop()
		testutil.NoError(t, root.Broadcast(ctx, "honest", nil))
		nw.waitFor(time.Minute, "ops has it", func() bool { return len(ops.broadcasts()) == 2 })
		testutil.NoError(t, ops.Broadcast(ctx, "forbidden", nil))
		expectUnconfirmed(t, root.Evict(ctx, ops.ID(), "laptop stolen"))

		// web starts twice while only the evicted member can reach it.
		var ran atomic.Int32
		root.offline.Store(true)
		for range 2 {
			web.start()
			testutil.NoError(t, web.HandleSignedQuery("restart", func(context.Context, []byte) ([]byte, error) {
				ran.Add(1)
				return nil, nil
			}, ops.ID()))
			nw.waitFor(5*time.Second, "ops reaches web", func() bool { return peerStates([]*testNode{ops}, web)[0] == view.Alive })
			expectContains(t, "its query", ops.relayQuery(ops.signed("restart", time.Now()), web), "still fetching evictions")
			if got := web.broadcasts(); len(got) > 0 || ran.Load() > 0 {
				t.Errorf("web delivered %+v and ran %d handlers, want none", got, ran.Load())
			}
			web.stop()
		}
		web.start()
		nw.advance(time.Second)
		root.offline.Store(false)
		nw.advance(time.Minute)
		if got := web.broadcasts(); len(got) != 1 || got[0].Broadcast != "honest" {
			t.Errorf("web delivered %+v, want only the honest broadcast", got)
		}
		stopAll(nodes)
	})
}
