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
	calm := func(full bool) (*testNetwork, *testNode) {
		nw := convergedNetwork(t, 7, 4, 20*time.Second)
		a := nw.nodes[0]
		if full {
			a.fill()
		}
		return nw, a
	}
	nw, a := calm(true)
	client := nw.addNode("client", a, pki.Client)
	client.fill()
	if got := client.exchangeInterval(nw.now.Add(time.Hour)); got != client.cfg.Interval {
		t.Errorf("%s apart in client mode, where peers know of it by its exchanges alone", got)
	}
	a.cfg.Interval = calmAtMost / 2
	if got := a.exchangeInterval(nw.now); got != calmAtMost {
		t.Errorf("%s apart where the interval is %s", got, a.cfg.Interval)
	}
	nw, a = calm(false)
	if got := a.exchangeInterval(nw.now); got != a.cfg.Interval {
		t.Errorf("%s apart where the view has room", got)
	}
	if _, a = calm(true); !a.calm(startTime) {
		t.Error("a full view that starts is not calm at once")
	}
	wanted := NominateRequest{Mode: pki.Server, Life: time.Hour, Uses: 1}
	for name, stir := range map[string]func(nw *testNetwork, a *testNode){
		"nothing": func(_ *testNetwork, _ *testNode) {},
		"a fall": func(nw *testNetwork, a *testNode) {
			a.declareDead(nw.now, a.view.Entries()[0])
			a.fill()
		},
		"a nomination": func(nw *testNetwork, a *testNode) { mustFirst(a.Nominate(nw.now, wanted)) },
		"a revocation": func(nw *testNetwork, a *testNode) { a.own.Epoch++; _ = a.RevokeLeaves(nw.now) },
		"another's revocation": func(nw *testNetwork, a *testNode) {
			b := nw.nodes[1]
			b.own.Epoch++
			_ = b.RevokeLeaves(nw.now)
			a.learn(nw.now, a.ID(), b.Contact())
		},
		"another's nomination": func(nw *testNetwork, a *testNode) {
			_, n, err := tokens.NewNomination(randomReader{nw.random}, a.identity, nw.genesis.Network(), nw.now, wanted)
			if err != nil {
				t.Fatal(err)
			}
			a.send(nw.now, a.active.ids[0], PullRequest{Kind: Nominations})
			a.Reply(nw.now, a.lastCall, PullResponse{Kind: Nominations, Records: Records{Nominations: []tokens.Sealed{{Nomination: n, Sealed: testutil.Must(n.Seal(a.identity))}}}})
		},
	} {
		nw, a := calm(true)
		if got := a.exchangeInterval(nw.now); got != calmIntervals*a.cfg.Interval {
			t.Fatalf("%s apart in a full view", got)
		}
		a.nextExchange = nw.now.Add(calmIntervals * a.cfg.Interval)
		stir(nw, a)
		want, next := a.cfg.Interval, nw.now.Add(a.cfg.Interval)
		if name == "nothing" {
			want, next = calmIntervals*a.cfg.Interval, nw.now.Add(calmIntervals*a.cfg.Interval)
		}
		if got := a.exchangeInterval(nw.now.Add(calmAfter - 1)); got != want || !a.nextExchange.Equal(next) {
			t.Errorf("%s: %s apart, the next in %s", name, got, a.nextExchange.Sub(nw.now))
		}
		if got := a.exchangeInterval(nw.now.Add(calmAfter)); got != calmIntervals*a.cfg.Interval {
			t.Errorf("%s: %s apart long after it", name, got)
		}
	}
}

// A calm view is looked at half as often, and each time all is seen to. It is looked at as often as ever where something happened, where few
// peers are active, and while a peer is suspected.
func TestLooksOfACalmView(t *testing.T) {
	for name, c := range map[string]struct {
		change      func(nw *testNetwork, a *testNode)
		look, round time.Duration // until the next at most
	}{
		"nothing":     {func(_ *testNetwork, _ *testNode) {}, calmCheckInterval + roundSlack, calmCheckInterval + roundSlack},
		"room":        {func(_ *testNetwork, a *testNode) { a.view.Drop(a.view.Entries()[0].ID) }, checkInterval + roundSlack, checkInterval + roundSlack},
		"few active":  {func(_ *testNetwork, a *testNode) { a.active.ids, a.active.links = a.active.ids[:1], a.active.links[:1] }, checkInterval + roundSlack, checkInterval + roundSlack},
		"a stir":      {func(nw *testNetwork, a *testNode) { a.markChanged(nw.now) }, checkInterval + roundSlack, checkInterval + roundSlack},
		"a suspicion": {func(nw *testNetwork, a *testNode) { a.makeSuspect(nw.now, a.active.ids[0]) }, checkInterval / 2, calmCheckInterval + roundSlack},
	} {
		for _, when := range []string{"before", "after"} { // a look
			nw := convergedNetwork(t, 7, 4, 20*time.Second)
			a := nw.nodes[0]
			a.fill()
			if when == "before" {
				c.change(nw, a)
			}
			a.nextRound = nw.now
			a.evaluate(nw.now)
			look, round := c.look, c.round
			if when == "after" {
				c.change(nw, a)
				switch name {
				case "room", "few active":
					continue
				case "a suspicion":
					look = calmCheckInterval + roundSlack
				case "a stir":
					look, round = roundSlack, roundSlack
				}
			}
			if got := a.nextCheck.Sub(nw.now); got > look || name == "nothing" && got < look {
				t.Errorf("%s %s a look: the next in %s, at most %s wanted", name, when, got, look)
			}
			if got := a.nextRound.Sub(nw.now); got != round {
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
		nw := newNetwork(t, 3)
		nw.startServers(1)
		a := nw.nodes[0]
		for i := range c.active {
			a.putMember(a.fakeMember(-1-i), view.Alive)
			a.activate(a.fakeMember(-1 - i).ID)
		}
		if c.full {
			a.fill()
		}
		a.Effects()
		a.shuffleActive(nw.now)
		if len(a.active.ids) != c.active {
			t.Fatalf("%+v: parted at once", c)
		}
		a.shuffleActive(nw.now.Add(2 * shuffleEvery))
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
		nw := convergedNetwork(t, 7, 4, 20*time.Second)
		a := nw.nodes[0]
		long := nw.now.Add(-2 * recentlyLost)
		held, stranger := a.fakeMember(-1), a.fakeMember(-2)
		a.cache.keep(long, held)
		a.cache.keep(long, stranger)
		a.putMember(held, c.state)
		a.fill()
		if c.stir {
			a.markChanged(nw.now)
		}
		a.cache.nextDial = nw.now
		a.dialCache(nw.now)
		if got := a.cache.nextDial.Sub(nw.now); got != c.want {
			t.Errorf("%s: the next is tried after %s, want %s", name, got, c.want)
		}
	}
}

// A look that convicts somebody is followed soon by one that sees to all, though it had set the next itself.
func TestAVerdictOfALookIsSeenToSoon(t *testing.T) {
	nw := convergedNetwork(t, 7, 4, 20*time.Second)
	a := nw.nodes[0]
	client := nw.addNode("client", a, pki.Client)
	nw.advance(5 * time.Second)
	a.fill()
	e, _ := a.view.Put(nw.now, client.Contact())
	e.State, e.Seen = view.Alive, nw.now.Add(-time.Minute)
	nw.now = nw.now.Add(10 * time.Second)
	a.nextRound = nw.now.Add(calmCheckInterval)
	if a.evaluate(nw.now); a.view.Get(client.ID()).State != view.Dead {
		t.Fatal("nobody was convicted")
	}
	if got := a.nextCheck.Sub(nw.now); got > roundSlack {
		t.Errorf("the next look comes after %s", got)
	}
}
