package node

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/replay"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// whoAsks answers a query with the ID of its sender.
func whoAsks(ctx context.Context, _ []byte) ([]byte, error) {
	caller, ok := SenderFrom(ctx)
	if !ok {
		return []byte("unknown"), nil
	}
	return []byte(caller.ID.String()), nil
}

// signed returns a query that a sent at the given time, as a relay passes it on.
func (a *actor) signed(name string, at time.Time) fanout.Request {
	r := fanout.Request{Query: fanout.Query{Name: name, Question: []byte("now"), Fanout: 1, Budget: 4 * time.Second}, Hops: fanout.MaxHops}
	_, _ = rand.Read(r.ID[:])
	m := a.self.Member()
	q := pki.Query{ID: r.ID, Time: at.UnixMilli(), Name: r.Name, Payload: r.Question}
	r.Proof = testutil.Must(q.Sign(a.self.Identity, m.Genesis.Network(), m.Chain())).Bytes()
	return r
}

// relays sends a request to a peer, and returns that peer's answer or error.
func (a *actor) relays(r fanout.Request, to *actor) string {
	a.w.t.Helper()
	response, err := a.queries.Ask(context.Background(), to.ID(), r, func(bool) {})
	testutil.NoError(a.w.t, err)
	for _, answer := range response.Answers {
		if answer.ID == to.ID() {
			return string(answer.Body) + answer.Error
		}
	}
	return "no answer"
}

func wantText(t *testing.T, what, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("%s: got %q, want %q", what, got, want)
	}
}

// A restricted handler runs once for each genuine query of an allowed member, and for nothing else.
func TestSignedQueries(t *testing.T) {
	inWorld(t, time.Millisecond, func(w *world) {
		nodes := w.network(4)
		root, ops, relay, web := nodes[0], nodes[1], nodes[2], nodes[3]
		handle := func() {
			testutil.NoError(t, web.HandleSignedQuery("restart", whoAsks, ops.ID()))
			testutil.NoError(t, web.HandleQuery("open", whoAsks))
		}
		handle()
		genuine := ops.signed("restart", time.Now())
		for what, c := range map[string]struct {
			change func(*fanout.Request)
			want   string
		}{
			"unsigned":      {func(r *fanout.Request) { r.Proof = nil }, "not signed"},
			"other payload": {func(r *fanout.Request) { r.Question = []byte("never") }, "altered"},
			"other name":    {func(r *fanout.Request) { r.Name = "open" }, "altered"},
			"other ID":      {func(r *fanout.Request) { r.ID[1]++ }, "altered"},
			"other time":    {func(r *fanout.Request) { r.Proof[7]++ }, "altered"},
			"short proof":   {func(r *fanout.Request) { r.Proof = r.Proof[:9] }, "altered"},
			"expired":       {func(r *fanout.Request) { *r = ops.signed(r.Name, time.Now().Add(-replay.Life-time.Second)) }, "expired"},
			"other sender":  {func(r *fanout.Request) { *r = relay.signed(r.Name, time.Now()) }, "does not accept"},
		} {
			r := ops.signed("restart", time.Now())
			c.change(&r)
			wantText(t, what, relay.relays(r, web), c.want)
		}
		stripped := genuine
		stripped.Proof = nil
		wantText(t, "an unsigned copy", relay.relays(stripped, web), "not signed")
		wantText(t, "the genuine query after that copy", relay.relays(genuine, web), ops.ID().String())
		w.pass(time.Minute)
		wantText(t, "replayed", relay.relays(genuine, web), "received before")
		for _, damaged := range []bool{false, true} {
			web.kill()
			if damaged {
				testutil.NoError(t, os.WriteFile(filepath.Join(web.dir, store.QueriesFile), []byte("?"), 0o600))
			}
			web.start()
			handle()
			w.allAlive(time.Minute, nodes, 3)
			wantText(t, "replayed after a restart", relay.relays(genuine, web), "received before")
			wantText(t, "new after a restart", relay.relays(ops.signed("restart", time.Now()), web), ops.ID().String())
		}

		open := ops.signed("open", time.Now())
		wantText(t, "an open handler", relay.relays(open, web), ops.ID().String())
		wantText(t, "an open handler, expired", relay.relays(ops.signed("open", time.Now().Add(-time.Hour)), web), "unknown")
		open.ID[1], open.Proof = open.ID[1]+1, nil
		wantText(t, "an open handler, unsigned", relay.relays(open, web), "unknown")
		open.ID[1], open.Hops = open.ID[1]+1, 1
		wantText(t, "an open handler, unsigned from the sender", relay.relays(open, web), relay.ID().String())

		root.evicts(ops, web)
		for _, name := range []string{"restart", "open"} {
			wantText(t, "evicted", relay.relays(ops.signed(name, time.Now()), web), "no longer a member")
		}
		haltAll(nodes)
	})
}

// A handler that is given a list needs a signature and detects replays, until it loses the list.
func TestReplacedQueryHandlers(t *testing.T) {
	inWorld(t, time.Millisecond, func(w *world) {
		nodes := w.network(3)
		ops, relay, web := nodes[0], nodes[1], nodes[2]
		set := func(name string, list config.AllowList) error {
			return web.SetQueryHandlers(map[string]config.AllowList{name: list}, func(ctx context.Context, _ []byte) ([]byte, error) {
				return []byte("ran"), web.AuthorizeQuery(ctx, list) // a second check is not a replay
			})
		}
		strip := func(r fanout.Request) fanout.Request { r.Proof = nil; return r }
		testutil.NoError(t, set("restart", config.AllowList{}))
		testutil.NoError(t, set("restart", config.Allow(ops.ID().String())))
		testutil.NoError(t, web.HandleQuery("taken", whoAsks))
		if set("taken", config.AllowList{}) == nil {
			t.Error("a handler of HandleQuery was replaced")
		}
		genuine := ops.signed("restart", time.Now())
		wantText(t, "an unsigned copy", relay.relays(strip(genuine), web), "not signed")
		wantText(t, "the genuine query after that copy", relay.relays(genuine, web), "ran")
		w.pass(time.Minute)
		wantText(t, "replayed", relay.relays(genuine, web), "received before")
		testutil.NoError(t, set("restart", config.Allow(config.AnyMember)))
		wantText(t, "open again", relay.relays(strip(ops.signed("restart", time.Now())), web), "ran")
		haltAll(nodes)
	})
}

// The signature covers the tags, and survives relays with and without the wrapper for older nodes.
func TestQueryNamesItsSender(t *testing.T) {
	inWorld(t, time.Millisecond, func(w *world) {
		nodes := w.network(5)
		for _, a := range nodes {
			testutil.NoError(t, a.HandleSignedQuery("whoami", whoAsks))
			testutil.NoError(t, a.SetTags(context.Background(), map[string]string{"zone": "eu"}))
		}
		w.pass(5 * time.Second)
		for _, q := range []Query{
			{Question: make([]byte, fanout.MaxQuestion)}, {Fanout: 1}, {Fanout: 1, Signed: true},
			{Fanout: 1, Signed: true, Tags: map[string]string{"zone": "eu"}},
		} {
			q.Name = "whoami"
			result := testutil.Must(nodes[1].Query(context.Background(), q))
			if len(result.Answers) < 3 {
				t.Errorf("fan-out %d, signed %t: %d answers", q.Fanout, q.Signed, len(result.Answers))
			}
			for _, a := range result.Answers {
				wantText(t, a.Name, string(a.Body)+a.Error, nodes[1].ID().String())
			}
		}
		tooLarge := Query{Signed: true, Question: make([]byte, fanout.MaxQuestion)}
		if _, err := nodes[1].Query(context.Background(), tooLarge); !errors.Is(err, ErrInvalid) {
			t.Errorf("no room for the signature: %v", err)
		}
		haltAll(nodes)
	})
}

// A node that ignores evictions would pass on the queries of evicted nodes without their signature.
func TestUnsignedQueryThroughAnOldNode(t *testing.T) {
	inWorld(t, time.Millisecond, func(w *world) {
		nodes := w.network(4)
		root, stolen, old, web := nodes[0], nodes[1], nodes[2], nodes[3]
		testutil.NoError(t, web.HandleQuery("open", whoAsks))
		testutil.NoError(t, web.loop.Do(context.Background(), func(_ time.Time, m *gossip.Machine) {
			released := *m.Held(old.ID()).Contact
			released.Features &^= view.FeatureRulings
			m.Held(old.ID()).Contact = &released
		}))
		unsigned := func(hops int) fanout.Request {
			r := stolen.signed("open", time.Now())
			r.Proof, r.Hops = nil, hops
			return r
		}
		wantText(t, "before any eviction", old.relays(unsigned(2), web), "unknown")
		root.evicts(stolen, web)
		testutil.NoError(t, root.HandleQuery("open", whoAsks))
		response := testutil.Must(old.queries.Ask(context.Background(), web.ID(), unsigned(2), func(bool) {}))
		if len(response.Answers) != 1 || !strings.Contains(response.Answers[0].Error, "does not enforce evictions") {
			t.Errorf("the query was answered or relayed: %+v", response.Answers)
		}
		wantText(t, "the old node's own query", old.relays(unsigned(1), web), old.ID().String())
		haltAll(nodes)
	})
}

// broadcasts returns the broadcasts that the node has delivered since it started.
func (a *actor) broadcasts() (list []Event) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
	defer cancel()
	for e := range a.EventsAfter(ctx, 0) {
		if e.Kind == EventBroadcast {
			list = append(list, e)
		}
	}
	return list
}

// An event that has been queued is checked again, and an evicted ID stays recognizable when it joins
// through another member.
func TestSenderIsCheckedAgain(t *testing.T) {
	inWorld(t, time.Millisecond, func(w *world) {
		ctx := context.Background()
		root := w.founder()
		b := w.joiner(1, root)
		ops, web := w.joiner(2, b), w.joiner(3, b)
		w.allAlive(time.Minute, []*actor{root, b, ops, web}, 3)
		testutil.NoError(t, web.HandleSignedQuery("restart", whoAsks, ops.ID()))
		testutil.NoError(t, ops.Broadcast(ctx, "deploy", nil))
		w.until(time.Minute, "the broadcast arrives", func() bool { return len(web.broadcasts()) == 1 })
		queued := web.broadcasts()[0]
		testutil.NoError(t, web.CheckSender(queued))
		b.evicts(ops, root, web)
		if err := web.CheckSender(queued); err == nil || errors.Is(err, ErrEvictedID) {
			t.Errorf("after the eviction: %v", err)
		}

		ops.halt()
		again := w.actor(4)
		key := testutil.Must(os.ReadFile(filepath.Join(ops.dir, store.IdentityFile)))
		testutil.NoError(t, os.WriteFile(filepath.Join(again.dir, store.IdentityFile), key, 0o600))
		again.start()
		testutil.NoError(t, again.joins(root.standing(time.Hour), root))
		nodes := []*actor{root, b, web, again}
		w.allAlive(time.Minute, nodes, 3)
		testutil.NoError(t, again.Broadcast(ctx, "deploy", nil))
		w.until(time.Minute, "the second broadcast arrives", func() bool { return len(web.broadcasts()) == 2 && len(root.broadcasts()) == 2 })
		for _, a := range []*actor{web, root} { // below the node that evicted it, and above
			if err := a.CheckSender(a.broadcasts()[1]); !errors.Is(err, ErrEvictedID) {
				t.Errorf("%s: %v", a.name, err)
			}
		}
		wantText(t, "its query", root.relays(again.signed("restart", time.Now()), web), ErrEvictedID.Error())
		testutil.NoError(t, b.Vouch(ctx, again.ID()))
		w.until(time.Minute, "the ID is trusted again", func() bool { return web.CheckSender(web.broadcasts()[1]) == nil })
		haltAll(nodes)
	})
}

// A node that was away does not act for an evicted member that reaches it before any other peer. It
// loses no broadcast of the others by waiting, not even if it stops meanwhile.
func TestReturningNodeFetchesEvictionsFirst(t *testing.T) {
	inWorld(t, time.Millisecond, func(w *world) {
		ctx := context.Background()
		nodes := w.network(3)
		root, ops, web := nodes[0], nodes[1], nodes[2]
		w.pass(10 * time.Second)
		testutil.NoError(t, ops.Broadcast(ctx, "before", nil))
		w.until(time.Minute, "the broadcast arrives", func() bool { return len(web.broadcasts()) == 1 })
		web.halt()
		testutil.NoError(t, root.Broadcast(ctx, "honest", nil))
		w.until(time.Minute, "ops has it", func() bool { return len(ops.broadcasts()) == 2 })
		testutil.NoError(t, ops.Broadcast(ctx, "forbidden", nil))
		root.evicts(ops, root)

		var ran atomic.Int32
		root.cut.Store(true)
		for range 2 {
			web.start()
			testutil.NoError(t, web.HandleSignedQuery("restart", func(context.Context, []byte) ([]byte, error) {
				ran.Add(1)
				return nil, nil
			}))
			w.until(5*time.Second, "ops reaches web", func() bool { return states([]*actor{ops}, web)[0] == view.Alive })
			wantText(t, "its query", ops.relays(ops.signed("restart", time.Now()), web), "still fetching evictions")
			if got := web.broadcasts(); len(got) > 0 || ran.Load() > 0 {
				t.Errorf("web delivered %+v and ran %d handlers", got, ran.Load())
			}
			web.halt()
		}
		web.start()
		w.pass(time.Second)
		root.cut.Store(false)
		w.pass(time.Minute)
		if got := web.broadcasts(); len(got) != 1 || got[0].Broadcast != "honest" {
			t.Errorf("web delivered %+v", got)
		}
		haltAll(nodes)
	})
}
