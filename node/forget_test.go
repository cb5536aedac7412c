package node

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

func (a *actor) forget(id pki.ID) admin.Forgotten {
	t := a.w.t
	t.Helper()
	f, err := adminBackend{a.Node}.Forget(t.Context(), []pki.ID{id})
	testutil.NoError(t, err)
	return f
}

func (w *world) untilListedAs(state view.State, id pki.ID, observers ...*actor) {
	for _, a := range observers {
		w.until(time.Minute, "the peer is "+state.String(), func() bool {
			p := a.peer(id)
			return p != nil && p.State == state
		})
	}
}

func TestForgetRemovesOnlyFallenPeers(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		b, c := w.joiner(1, f), w.joiner(2, f)
		all, id := []*actor{f, b, c}, c.ID()
		for round, stop := range []struct {
			do    func()
			state view.State
		}{{c.kill, view.Dead}, {c.halt, view.Left}} {
			w.allAlive(returnLimit, all, 2)
			w.pass(10 * time.Second)
			if got := f.forget(id); got.Forgot != 0 || len(got.Failed) != 3 || f.alive() != 2 || b.alive() != 2 {
				w.t.Fatalf("a live peer was forgotten: %+v", got)
			}
			stop.do()
			w.untilListedAs(stop.state, id, f, b)
			if got := b.forget(id); got.Forgot != 2 || len(got.Failed) != 0 || got.Coverage != fanout.Complete {
				t.Errorf("forget: %+v", got)
			}
			w.pass(time.Minute)
			if got := f.forget(id); got.Unlisted != 2 || len(got.Failed) != 0 {
				t.Errorf("second forget: %+v", got)
			}
			list, err := f.AllPeers(w.t.Context(), nil)
			if err != nil || len(list.Peers) != 1 || f.peer(id) != nil || b.peer(id) != nil {
				t.Errorf("the %s peer is still listed: %+v, %v", stop.state, list, err)
			}
			if events := f.notices(gossip.KindForgotten); len(events) != round+1 {
				t.Errorf("events: %q", events)
			}
			c.start()
		}
		w.allAlive(returnLimit, all, 2)
		haltAll(all)
	})
}

func TestClientsCannotClearAlerts(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		b, dies, client := w.joiner(1, f), w.joiner(2, f), w.actor(3)
		id := dies.ID()
		client.start()
		defer haltAll([]*actor{f, b, client})
		_, err := client.Join(w.t.Context(), f.token(gossip.NominateRequest{Mode: pki.Client}), "")
		testutil.NoError(w.t, err)
		w.allAlive(returnLimit, []*actor{client}, 3)
		w.pass(10 * time.Second)
		dies.kill()
		w.untilListedAs(view.Dead, id, f, b, client)

		if got := client.forget(id); len(got.Failed) != 2 || f.peer(id) == nil || b.peer(id) == nil || client.peer(id) != nil {
			t.Errorf("a client must forget a peer only locally: %+v", got)
		}
		f.forget(id)
		if got := client.forget(id); len(got.Failed) != 0 {
			t.Errorf("after the servers forgot the peer: %+v", got)
		}
	})
}

// A node that still lists the peer as dead must not bring it back to one with a short dead.keep.
func TestShortDeadKeep(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		brief := w.joinerWith(1, f, func(a *actor) { a.cfg.Dead.Keep = 30 * time.Second })
		dies := w.joiner(2, f)
		id := dies.ID()
		w.allAlive(10*time.Second, []*actor{f, brief, dies}, 2)
		w.pass(10 * time.Second)
		dies.kill()
		w.untilListedAs(view.Dead, id, brief)
		if took := w.until(35*time.Second, "it is unlisted", func() bool { return brief.peer(id) == nil }); took < 25*time.Second {
			t.Errorf("unlisted after %s", took)
		}
		w.pass(time.Minute)
		if brief.peer(id) != nil || f.peer(id) == nil || len(brief.notices(gossip.KindForgotten)) != 1 {
			t.Errorf("listed again, or the events are %q", brief.notices(gossip.KindForgotten))
		}
		haltAll([]*actor{f, brief})
	})
}
