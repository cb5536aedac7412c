package integration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
)

// changeRules reloads the node after applying f to each of its routes and forwards.
func (tn *testNode) changeRules(f func(*config.Rule)) {
	tn.nw.t.Helper()
	tn.cfg.Routes, tn.cfg.Forwards = slices.Clone(tn.cfg.Routes), slices.Clone(tn.cfg.Forwards)
	for _, rules := range [][]config.Rule{tn.cfg.Routes, tn.cfg.Forwards} {
		for i := range rules {
			f(&rules[i])
		}
	}
	tn.reload(tn.cfg)
}

// allow sets the allow list of all the node's routes and forwards to the given members.
func (tn *testNode) allow(members ...*testNode) {
	tn.nw.t.Helper()
	var ids []string
	for _, m := range members {
		ids = append(ids, m.ID().String())
	}
	tn.changeRules(func(p *config.Rule) { p.Allow = node.Allow(ids...) })
}

// serviceStats returns the statistics of the node's only service.
func (tn *testNode) serviceStats() inflight.Stats {
	tn.nw.t.Helper()
	p, err := tn.Snapshot(context.Background())
	if err != nil || len(p.ServiceStats) != 1 {
		tn.nw.t.Fatalf("got service stats %+v, %v; want exactly one entry", p.ServiceStats, err)
	}
	return p.ServiceStats[0]
}

// A route's allow list admits only the members that it names, and ends the open streams of the others. Every denial is
// counted, but the events about them are rate limited.
func TestRouteAllowsOnlyItsList(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		client := p.joinClient(2, p.far)
		defer client.stop()
		p.waitFor(10*time.Second, "the client knows the route", func() bool { return len(client.Serving(backendName)) == 1 })
		kept := p.chat(p.conn)
		ended := p.chat(client.dialPeer("n0"))
		p.expectCode("without a list", errors.Join(kept.ping(), ended.ping()), codes.OK)

		// The provider allows the forward's node, but not the client.
		p.far.allow(p.own)
		p.expectCode("the stream of an allowed member", kept.ping(), codes.OK)
		p.expectCode("the stream of another", ended.ping(), codes.PermissionDenied)
		p.expectCall(p.conn, codes.OK)

		// An empty list allows nobody.
		p.far.allow()
		before := len(p.backend.all())
		for range 100 {
			p.expectCall(p.conn, codes.PermissionDenied)
		}
		// The 102 denials are the 100 calls and the two streams.
		if stats := p.far.serviceStats(); stats.Denied != 102 || stats.Errors[codes.PermissionDenied] != 102 || len(p.backend.all()) != before {
			t.Errorf("got stats %+v and %d more backend calls, want 102 denials and no calls", stats, len(p.backend.all())-before)
		}
		if events := len(p.far.eventDetails(gossip.KindDenied)); events != core.EventBurst {
			t.Errorf("got %d denial events, want %d", events, core.EventBurst)
		}
	})
}

// A forward's allow list restricts the providers that it calls. It ends the open stream to any other provider, and denies
// calls if no allowed provider is left.
func TestForwardUsesOnlyAllowedProviders(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		genuine, fake := nw.backend(), nw.backend()
		impostor := nw.startFounder(routing(fake))
		caller := nw.joinServer(1, impostor, forwarding)
		conn := nw.dialForward(caller.Info().Forwards[0])
		stream := nw.chat(conn)
		nw.expectCode("without a list", stream.ping(), codes.OK)

		provider := nw.joinServer(2, impostor, routing(genuine))
		nw.waitFor(10*time.Second, "both are known", func() bool { return len(caller.Serving(backendName)) == 2 })
		caller.allow(provider)
		nw.expectCode("the stream to the other provider", stream.ping(), codes.PermissionDenied)
		for range 20 {
			nw.expectCall(conn, codes.OK)
		}
		provider.stop()
		nw.advance(time.Second)
		nw.expectCall(conn, codes.PermissionDenied)
		caller.allow() // nobody
		nw.expectCall(conn, codes.PermissionDenied)
		// The impostor got only the first stream. The denials are that stream and the last two calls.
		if len(fake.all()) != 1 || caller.serviceStats().Denied != 3 || len(caller.eventDetails(gossip.KindDenied)) != 3 {
			t.Errorf("the impostor got %q and the stats are %+v, want 1 call and 3 denials", fake.all(), caller.serviceStats())
		}
		_ = conn.Close()
		stopAll([]*testNode{caller, impostor})
		genuine.close()
		fake.close()
	})
}

// A stolen identity that has also joined through another branch is still a member after its eviction. The evicting node
// and its descendants nevertheless refuse it where an allow list names its ID, as a caller and as a provider, until a
// vouch.
func TestAllowListsRefuseAnEvictedID(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx := context.Background()
		genuine, fake := nw.backend(), nw.backend()
		root := nw.startFounder()
		issuer := nw.joinServer(1, root)
		laptop := nw.joinServer(2, issuer)
		server := nw.joinServer(3, issuer, routing(genuine))
		caller := nw.joinServer(4, issuer, forwarding)
		nw.waitForAlivePeers(time.Minute, []*testNode{root, issuer, laptop, server, caller}, 4)
		server.allow(laptop)
		caller.allow(laptop)
		stolenID := laptop.ID()
		laptop.stop()

		// The eviction reaches the other nodes only after the thief has opened streams.
		issuer.offline.Store(true)
		nw.advance(time.Minute)
		expectUnconfirmed(t, issuer.Evict(ctx, stolenID, "stolen"))
		thief := nw.newNode(5)
		routing(fake)(thief)
		key := testutil.Must(os.ReadFile(filepath.Join(laptop.dir, store.IdentityFile)))
		testutil.NoError(t, os.WriteFile(filepath.Join(thief.dir, store.IdentityFile), key, 0o600))
		thief.start()
		testutil.NoError(t, thief.joinVia(root.newStandingToken(time.Hour), root))
		nw.waitFor(time.Minute, "the services are known", func() bool {
			return len(thief.Serving(backendName)) == 1 && len(caller.Serving(backendName)) == 2
		})
		forward := nw.dialForward(caller.Info().Forwards[0])
		conns := []grpc.ClientConnInterface{thief.dialPeer(server.name), forward}
		inbound, outbound := nw.chat(conns[0]), nw.chat(conns[1])
		nw.expectCode("before the eviction is known", errors.Join(inbound.ping(), outbound.ping()), codes.OK)

		issuer.offline.Store(false)
		nw.advance(time.Minute)
		nw.expectCode("the stream from the thief", inbound.ping(), codes.PermissionDenied)
		nw.expectCode("the stream to the thief", outbound.ping(), codes.PermissionDenied)
		for _, conn := range conns {
			expectContains(t, "a new call", fmt.Sprint(nw.chat(conn).ping()), "is in the allow list, but its ID is evicted")
		}

		// A list that allows every member admits the thief. The caller's list names it, so the caller uses only the
		// server.
		server.changeRules(func(p *config.Rule) { p.Allow = node.Allow(config.AnyMember) })
		nw.expectCall(conns[0], codes.OK) // from the thief
		caller.allow(thief, server)
		for range 20 {
			nw.expectCall(forward, codes.OK)
		}
		if got := fake.all(); len(got) != 1 {
			t.Errorf("the thief's backend got %q, want only the call from before the eviction", got)
		}

		// A vouch makes the ID valid again in both lists.
		server.allow(thief)
		caller.allow(thief)
		testutil.NoError(t, issuer.Vouch(ctx, stolenID))
		nw.advance(10 * time.Second)
		for _, conn := range conns {
			nw.expectCall(conn, codes.OK)
		}
		_ = forward.Close()
		stopAll([]*testNode{root, issuer, server, caller, thief})
		genuine.close()
		fake.close()
	})
}

// If one provider denies a call, both a forward and a Go client repeat it at the other provider.
func TestDeniedCallGoesToAnotherProvider(t *testing.T) {
	runWithTwoProviders(t, func(nw *testNetwork, conn *grpc.ClientConn, first, second *testNode, backends map[string]*backend) {
		first.allow() // nobody
		caller := nw.joinServer(3, second)
		defer caller.stop()
		nw.waitFor(10*time.Second, "both are known", func() bool { return len(caller.Serving(backendName)) == 2 })
		program := caller.newClient(backendName)
		defer program.Close()
		for range 20 {
			nw.expectCall(conn, codes.OK)
			nw.expectCall(program, codes.OK)
			nw.advance(time.Second)
		}
		if first.serviceStats().Denied == 0 || len(backends[second.ID().String()].all()) != 40 {
			t.Errorf("the first provider has the stats %+v, want some denials there and all 40 calls at the second",
				first.serviceStats())
		}
	})
}

// The allow list of a Go service applies to calls and streams, and SetAllow ends the streams that it no longer allows.
// Neither the handler nor its interceptors run for a member outside the list.
func TestGoServiceAllowsOnlyItsList(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder(withEcho, func(tn *testNode) {
			tn.editOptions = func(o *instance.Options) { o.Allow = map[string]node.AllowList{"test.Echo": node.Allow()} }
		})
		caller := nw.joinServer(1, f)
		conn := caller.dialPeer("n0")
		// open starts a stream, and returns the result of its first exchange.
		open := func() (grpc.ClientStream, error) {
			s, err := conn.NewStream(context.Background(), &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, echoStream)
			if err != nil {
				t.Fatal(err)
			}
			_ = s.SendMsg(durationpb.New(0))
			return s, s.RecvMsg(new(durationpb.Duration))
		}
		nw.expectCode("a call", callEcho(conn, 0), codes.PermissionDenied)
		_, err := open()
		nw.expectCode("a stream", err, codes.PermissionDenied)

		if err := f.SetAllow("test.Echo", node.Allow(caller.ID().String())); err != nil {
			t.Fatal(err)
		}
		s, err := open()
		nw.expectCode("once allowed", errors.Join(err, callEcho(conn, 0)), codes.OK)
		if err := f.SetAllow("test.Echo", node.Allow(f.ID().String())); err != nil {
			t.Fatal(err)
		}
		nw.expectCode("an idle stream that is no longer allowed", s.RecvMsg(new(durationpb.Duration)), codes.PermissionDenied)
		nw.waitFor(time.Second, "the handler returns", func() bool { return f.serviceStats().Running == 0 })

		// "test.Ecco" is not a registered service, and a list cannot contain a name such as "n1".
		_, openErr := node.Start(nw.t.Context(), nw.t.TempDir(), f.cfg, node.Options{Services: new(echoService).register, Allow: map[string]node.AllowList{"test.Ecco": node.Allow()}})
		for _, err := range []error{openErr, f.SetAllow("test.Ecco", node.Allow()), f.SetAllow("test.Echo", node.Allow("n1"))} {
			if !errors.Is(err, node.ErrInvalid) {
				t.Errorf("an unknown service or invalid list: got %v, want ErrInvalid", err)
			}
		}
		stopAll([]*testNode{caller, f})
	})
}
