package node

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

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/eventlog"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/store"
)

// changeRules reloads the node after applying f to each of its routes and forwards.
func (a *actor) changeRules(f func(*config.Passage)) {
	a.w.t.Helper()
	a.cfg.Routes, a.cfg.Forwards = slices.Clone(a.cfg.Routes), slices.Clone(a.cfg.Forwards)
	for _, rules := range [][]config.Passage{a.cfg.Routes, a.cfg.Forwards} {
		for i := range rules {
			f(&rules[i])
		}
	}
	a.reload(a.cfg)
}

func (a *actor) allow(members ...*actor) {
	a.w.t.Helper()
	var ids []string
	for _, m := range members {
		ids = append(ids, m.ID().String())
	}
	a.changeRules(func(p *config.Passage) { p.Allow = Allow(ids...) })
}

func (a *actor) serviceStats() admin.ServiceStats {
	a.w.t.Helper()
	p, err := a.Picture(context.Background())
	if err != nil || len(p.ServiceStats) != 1 {
		a.w.t.Fatalf("%+v, %v", p.ServiceStats, err)
	}
	return p.ServiceStats[0]
}

func TestRouteAllowsOnlyItsList(t *testing.T) {
	inPassage(t, func(p *passage) {
		guest := p.client(2, p.far)
		defer guest.halt()
		p.until(10*time.Second, "the guest knows the route", func() bool { return len(guest.Serving(backendName)) == 1 })
		kept, ended := p.chat(p.conn), p.chat(guest.program("n0"))
		p.expectCode("without a list", errors.Join(kept.ping(), ended.ping()), codes.OK)

		p.far.allow(p.own)
		p.expectCode("the stream of an allowed member", kept.ping(), codes.OK)
		p.expectCode("the stream of another", ended.ping(), codes.PermissionDenied)
		p.expectCall(p.conn, codes.OK)

		p.far.allow()
		heard := len(p.backend.all())
		for range 100 {
			p.expectCall(p.conn, codes.PermissionDenied)
		}
		if stats := p.far.serviceStats(); stats.Denied != 102 || stats.Errors["PermissionDenied"] != 102 || len(p.backend.all()) != heard {
			t.Errorf("%+v, and the backend got %d more calls", stats, len(p.backend.all())-heard)
		}
		if events := len(p.far.notices(gossip.KindDenied)); events != eventlog.Burst {
			t.Errorf("%d events", events)
		}
	})
}

func TestForwardUsesOnlyAllowedProviders(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		genuine, fake := w.backend(), w.backend()
		impostor := w.founder(routing(fake))
		own := w.joinerWith(1, impostor, forwarding)
		conn := w.plain(own.Info().Forwards[0])
		stream := w.chat(conn)
		w.expectCode("without a list", stream.ping(), codes.OK)

		provider := w.joinerWith(2, impostor, routing(genuine))
		w.until(10*time.Second, "both are known", func() bool { return len(own.Serving(backendName)) == 2 })
		own.allow(provider)
		w.expectCode("the stream to the other provider", stream.ping(), codes.PermissionDenied)
		for range 20 {
			w.expectCall(conn, codes.OK)
		}
		provider.halt()
		w.pass(time.Second)
		w.expectCall(conn, codes.PermissionDenied)
		own.allow()
		w.expectCall(conn, codes.PermissionDenied)
		if len(fake.all()) != 1 || own.serviceStats().Denied != 3 || len(own.notices(gossip.KindDenied)) != 3 {
			t.Errorf("the impostor got %q; %+v", fake.all(), own.serviceStats())
		}
		_ = conn.Close()
		haltAll([]*actor{own, impostor})
		genuine.close()
		fake.close()
	})
}

// A stolen identity that has also joined through another branch is still a member after its eviction.
// The evicting node and its descendants do not let it in by its ID.
func TestAllowListsRefuseAnEvictedID(t *testing.T) {
	inWorld(t, time.Millisecond, func(w *world) {
		ctx := context.Background()
		genuine, fake := w.backend(), w.backend()
		root := w.founder()
		issuer := w.joiner(1, root)
		laptop := w.joiner(2, issuer)
		server, caller := w.joinerWith(3, issuer, routing(genuine)), w.joinerWith(4, issuer, forwarding)
		w.allAlive(time.Minute, []*actor{root, issuer, laptop, server, caller}, 4)
		server.allow(laptop)
		caller.allow(laptop)
		stolen := laptop.ID()
		laptop.halt()

		// The eviction reaches the other nodes only after the thief has opened streams.
		issuer.cut.Store(true)
		w.pass(time.Minute)
		testutil.NoError(t, issuer.Evict(ctx, stolen, "stolen"))
		thief := w.actor(5)
		routing(fake)(thief)
		key := testutil.Must(os.ReadFile(filepath.Join(laptop.dir, store.IdentityFile)))
		testutil.NoError(t, os.WriteFile(filepath.Join(thief.dir, store.IdentityFile), key, 0o600))
		thief.start()
		testutil.NoError(t, thief.joins(root.standing(time.Hour), root))
		w.until(time.Minute, "the services are known", func() bool {
			return len(thief.Serving(backendName)) == 1 && len(caller.Serving(backendName)) == 2
		})
		forward := w.plain(caller.Info().Forwards[0])
		conns := []grpc.ClientConnInterface{thief.program(server.name), forward}
		inbound, outbound := w.chat(conns[0]), w.chat(conns[1])
		w.expectCode("before the eviction is known", errors.Join(inbound.ping(), outbound.ping()), codes.OK)

		issuer.cut.Store(false)
		w.pass(time.Minute)
		w.expectCode("the stream from the thief", inbound.ping(), codes.PermissionDenied)
		w.expectCode("the stream to the thief", outbound.ping(), codes.PermissionDenied)
		for _, conn := range conns {
			wantText(t, "a new call", fmt.Sprint(w.chat(conn).ping()), "is in the allow list, but its ID is evicted")
		}

		server.changeRules(func(p *config.Passage) { p.Allow = Allow(config.AnyMember) })
		w.expectCall(conns[0], codes.OK) // it is a member, after all
		caller.allow(thief, server)
		for range 20 {
			w.expectCall(forward, codes.OK)
		}
		if got := fake.all(); len(got) != 1 {
			t.Errorf("the thief got %q", got)
		}

		server.allow(thief)
		caller.allow(thief)
		testutil.NoError(t, issuer.Vouch(ctx, stolen))
		w.pass(10 * time.Second)
		for _, conn := range conns {
			w.expectCall(conn, codes.OK)
		}
		_ = forward.Close()
		haltAll([]*actor{root, issuer, server, caller, thief})
		genuine.close()
		fake.close()
	})
}

func TestDeniedCallGoesToAnotherProvider(t *testing.T) {
	inPair(t, func(w *world, conn *grpc.ClientConn, first, second *actor, backends map[string]*backend) {
		first.allow()
		caller := w.joiner(3, second)
		defer caller.halt()
		w.until(10*time.Second, "both are known", func() bool { return len(caller.Serving(backendName)) == 2 })
		program := caller.newClient(backendName)
		defer program.Close()
		for range 20 {
			w.expectCall(conn, codes.OK)
			w.expectCall(program, codes.OK)
			w.pass(time.Second)
		}
		if first.serviceStats().Denied == 0 || len(backends[second.ID().String()].all()) != 40 {
			t.Errorf("%+v", first.serviceStats())
		}
	})
}

func TestGoServiceAllowsOnlyItsList(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder(withEcho, func(a *actor) {
			a.options = func(o *Options) { o.Allow = map[string]AllowList{"test.Echo": Allow()} }
		})
		caller := w.joiner(1, f)
		conn := caller.program("n0")
		open := func() (grpc.ClientStream, error) {
			s, err := conn.NewStream(context.Background(), &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, echoStream)
			if err != nil {
				t.Fatal(err)
			}
			_ = s.SendMsg(durationpb.New(0))
			return s, s.RecvMsg(new(durationpb.Duration))
		}
		w.expectCode("a call", shout(conn, 0), codes.PermissionDenied)
		_, err := open()
		w.expectCode("a stream", err, codes.PermissionDenied)

		if err := f.SetAllow("test.Echo", Allow(caller.ID().String())); err != nil {
			t.Fatal(err)
		}
		s, err := open()
		w.expectCode("once allowed", errors.Join(err, shout(conn, 0)), codes.OK)
		if err := f.SetAllow("test.Echo", Allow(f.ID().String())); err != nil {
			t.Fatal(err)
		}
		w.expectCode("an idle stream that is no longer allowed", s.RecvMsg(new(durationpb.Duration)), codes.PermissionDenied)
		w.until(time.Second, "the handler returns", func() bool { return f.serviceStats().Running == 0 })

		_, opened := OpenWith(w.t.TempDir(), f.cfg, Options{Services: new(echo).register, Allow: map[string]AllowList{"test.Ecco": Allow()}})
		for _, err := range []error{opened, f.SetAllow("test.Ecco", Allow()), f.SetAllow("test.Echo", Allow("n1"))} {
			if !errors.Is(err, ErrInvalid) {
				t.Errorf("got %v", err)
			}
		}
		haltAll([]*actor{caller, f})
	})
}
