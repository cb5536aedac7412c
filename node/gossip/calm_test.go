package gossip

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/tokens"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// In a full view in which nothing happens exchanges are further apart. Where a peer falls, or a nomination is made or learnt, they come at the
// interval again, and the next one at once so.
func TestExchangesOfACalmView(t *testing.T) {
	calm := func(full bool) (*world, *actor) {
		w := settled(t, 7, 4, 20*time.Second)
		a := w.nodes[0]
		if full {
			a.fill()
		}
		return w, a
	}
	w, a := calm(true)
	client := w.add("client", a, pki.Client)
	client.fill()
	if got := client.exchangeInterval(w.now.Add(time.Hour)); got != client.cfg.Interval {
		t.Errorf("%s apart in client mode, where peers know of it by its exchanges alone", got)
	}
	a.cfg.Interval = calmAtMost / 2
	if got := a.exchangeInterval(w.now); got != calmAtMost {
		t.Errorf("%s apart where the interval is %s", got, a.cfg.Interval)
	}
	w, a = calm(false)
	if got := a.exchangeInterval(w.now); got != a.cfg.Interval {
		t.Errorf("%s apart where the view has room", got)
	}
	if _, a = calm(true); !a.calm(start) {
		t.Error("a full view that starts is not calm at once")
	}
	wanted := NominateRequest{Mode: pki.Server, Life: time.Hour, Uses: 1}
	for name, stir := range map[string]func(w *world, a *actor){
		"nothing": func(_ *world, _ *actor) {},
		"a fall": func(w *world, a *actor) {
			a.finds(w.now, a.view.Entries()[0])
			a.fill()
		},
		"a nomination": func(w *world, a *actor) { value2(a.Nominate(w.now, wanted)) },
		"a revocation": func(w *world, a *actor) { a.own.Epoch++; _ = a.RevokeLeaves(w.now) },
		"another's revocation": func(w *world, a *actor) {
			b := w.nodes[1]
			b.own.Epoch++
			_ = b.RevokeLeaves(w.now)
			a.learn(w.now, a.ID(), b.Contact())
		},
		"another's nomination": func(w *world, a *actor) {
			_, n, err := tokens.NewNomination(secrets{w.r}, a.identity, w.genesis.Network(), w.now, wanted)
			if err != nil {
				t.Fatal(err)
			}
			a.send(w.now, a.active.ids[0], PullRequest{Kind: Nominations})
			a.Reply(w.now, a.lastCall, PullResponse{Kind: Nominations, Records: Records{Nominations: []tokens.Sealed{{Nomination: n, Sealed: testutil.Must(n.Seal(a.identity))}}}})
		},
	} {
		w, a := calm(true)
		if got := a.exchangeInterval(w.now); got != calmIntervals*a.cfg.Interval {
			t.Fatalf("%s apart in a full view", got)
		}
		a.nextExchange = w.now.Add(calmIntervals * a.cfg.Interval)
		stir(w, a)
		want, next := a.cfg.Interval, w.now.Add(a.cfg.Interval)
		if name == "nothing" {
			want, next = calmIntervals*a.cfg.Interval, w.now.Add(calmIntervals*a.cfg.Interval)
		}
		if got := a.exchangeInterval(w.now.Add(calmAfter - 1)); got != want || !a.nextExchange.Equal(next) {
			t.Errorf("%s: %s apart, the next in %s", name, got, a.nextExchange.Sub(w.now))
		}
		if got := a.exchangeInterval(w.now.Add(calmAfter)); got != calmIntervals*a.cfg.Interval {
			t.Errorf("%s: %s apart long after it", name, got)
		}
	}
}

// A calm view is looked at half as often, and each time all is seen to. It is looked at as often as ever where something happened, where few
// peers are active, and while a peer is suspected.
func TestLooksOfACalmView(t *testing.T) {
	for name, c := range map[string]struct {
		change      func(w *world, a *actor)
		look, round time.Duration // until the next at most
	}{
		"nothing":     {func(_ *world, _ *actor) {}, calmCheckInterval + roundSlack, calmCheckInterval + roundSlack},
		"room":        {func(_ *world, a *actor) { a.view.Drop(a.view.Entries()[0].ID) }, checkInterval + roundSlack, checkInterval + roundSlack},
		"few active":  {func(_ *world, a *actor) { a.active.ids, a.active.links = a.active.ids[:1], a.active.links[:1] }, checkInterval + roundSlack, checkInterval + roundSlack},
		"a stir":      {func(w *world, a *actor) { a.markChanged(w.now) }, checkInterval + roundSlack, checkInterval + roundSlack},
		"a suspicion": {func(w *world, a *actor) { a.suspects(w.now, a.active.ids[0]) }, checkInterval / 2, calmCheckInterval + roundSlack},
	} {
		for _, when := range []string{"before", "after"} { // a look
			w := settled(t, 7, 4, 20*time.Second)
			a := w.nodes[0]
			a.fill()
			if when == "before" {
				c.change(w, a)
			}
			a.nextRound = w.now
			a.evaluate(w.now)
			look, round := c.look, c.round
			if when == "after" {
				c.change(w, a)
				switch name {
				case "room", "few active":
					continue
				case "a suspicion":
					look = calmCheckInterval + roundSlack
				case "a stir":
					look, round = roundSlack, roundSlack
				}
			}
			if got := a.nextCheck.Sub(w.now); got > look || name == "nothing" && got < look {
				t.Errorf("%s %s a look: the next in %s, at most %s wanted", name, when, got, look)
			}
			if got := a.nextRound.Sub(w.now); got != round {
				t.Errorf("%s %s a look: all is seen to again in %s, %s wanted", name, when, got, round)
			}
		}
	}
}

// A full set of active peers of a full view parts with one now and then, and tells it so: else nobody who comes back after long finds a
// place. One that is not full, or of a view that holds all, stays.
func TestFullActiveSetsMix(t *testing.T) {
	for _, c := range []struct {
		active int
		full   bool
		want   int
	}{{MaxActive, true, 1}, {MaxActive - 1, true, 0}, {MaxActive, false, 0}} {
		w := newWorld(t, 3)
		w.network(1)
		a := w.nodes[0]
		for i := range c.active {
			a.hold(a.invented(-1-i), view.Alive)
			a.activate(a.invented(-1 - i).ID)
		}
		if c.full {
			a.fill()
		}
		a.Effects()
		a.shuffleActive(w.now)
		if len(a.active.ids) != c.active {
			t.Fatalf("%+v: parted at once", c)
		}
		a.shuffleActive(w.now.Add(2 * shuffleEvery))
		told := 0
		for _, s := range a.Effects().Sends {
			if push, ok := s.Request.(PushRequest); ok && push.Parted {
				told++
			}
		}
		if told != c.want || len(a.active.ids) != c.active-c.want {
			t.Errorf("%+v: %d left, %d told", c, len(a.active.ids), told)
		}
	}
}

// A node tries now and then what its reserve has of members that its full view does not hold: seldomer where that is calm, unless it still holds
// somebody who fell and may be back.
func TestReserveOfACalmView(t *testing.T) {
	for name, c := range map[string]struct {
		state view.State
		stir  bool
		want  time.Duration
	}{
		"nobody fell":            {view.Alive, false, cacheDialCalm},
		"somebody fell long ago": {view.Dead, false, cacheDialLater},
		"something happened":     {view.Alive, true, cacheDialLater},
	} {
		w := settled(t, 7, 4, 20*time.Second)
		a := w.nodes[0]
		long := w.now.Add(-2 * recentlyLost)
		held, stranger := a.invented(-1), a.invented(-2)
		a.cache.keep(long, held)
		a.cache.keep(long, stranger)
		a.hold(held, c.state)
		a.fill()
		if c.stir {
			a.markChanged(w.now)
		}
		a.cache.nextDial = w.now
		a.dialCache(w.now)
		if got := a.cache.nextDial.Sub(w.now); got != c.want {
			t.Errorf("%s: the next is tried after %s, want %s", name, got, c.want)
		}
	}
}

// A look that convicts somebody is followed soon by one that sees to all, though it had set the next itself.
func TestAVerdictOfALookIsSeenToSoon(t *testing.T) {
	w := settled(t, 7, 4, 20*time.Second)
	a := w.nodes[0]
	client := w.add("client", a, pki.Client)
	w.run(5 * time.Second)
	a.fill()
	e, _ := a.view.Put(w.now, client.Contact())
	e.State, e.Seen = view.Alive, w.now.Add(-time.Minute)
	w.now = w.now.Add(10 * time.Second)
	a.nextRound = w.now.Add(calmCheckInterval)
	if a.evaluate(w.now); a.view.Get(client.ID()).State != view.Dead {
		t.Fatal("nobody was convicted")
	}
	if got := a.nextCheck.Sub(w.now); got > roundSlack {
		t.Errorf("the next look comes after %s", got)
	}
}
