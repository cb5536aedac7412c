package gossip

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A node whose view is full and unchanged (calm) exchanges less often. A death, a nomination or a certificate
// revocation restores the normal interval, beginning with the exchange that is already scheduled.
func TestCalmViewSlowsExchanges(t *testing.T) {
	setup := func(full bool) (*testNetwork, *testNode) {
		nw := convergedNetwork(t, 7, 4, 20*time.Second)
		a := nw.nodes[0]
		if full {
			a.fillView()
		}
		return nw, a
	}
	// A client keeps its normal interval even with a full view.
	nw, a := setup(true)
	client := nw.addNode("client", a, pki.Client)
	client.fillView()
	if got := client.exchangeInterval(nw.now.Add(time.Hour)); got != client.cfg.Interval {
		t.Errorf("exchange interval of a client: got %s, want %s, because peers know it only by its exchanges",
			got, client.cfg.Interval)
	}

	// The slower interval is capped.
	a.cfg.Interval = calmAtMost / 2
	if got := a.exchangeInterval(nw.now); got != calmAtMost {
		t.Errorf("exchange interval with the setting %s: got %s, want the cap of %s", a.cfg.Interval, got, calmAtMost)
	}

	// Only a full view is calm, and it is calm from the start.
	nw, a = setup(false)
	if got := a.exchangeInterval(nw.now); got != a.cfg.Interval {
		t.Errorf("exchange interval of a view that is not full: got %s, want %s", got, a.cfg.Interval)
	}
	_, a = setup(true)
	if !a.calm(startTime) {
		t.Error("a full view is not calm at the node's start")
	}

	// Each change restores the normal interval for exactly calmAfter.
	nomination := NominateRequest{Mode: pki.Server, Life: time.Hour, Uses: 1}
	for name, change := range map[string]func(nw *testNetwork, a *testNode){
		"nothing": func(_ *testNetwork, _ *testNode) {},
		"a death": func(nw *testNetwork, a *testNode) {
			a.declareDead(nw.now, a.view.Entries()[0])
			a.fillView() // the death has freed a slot
		},
		"a nomination": func(nw *testNetwork, a *testNode) { mustFirst(a.Nominate(nw.now, nomination)) },
		"a revocation": func(nw *testNetwork, a *testNode) {
			a.own.Epoch++
			_ = a.RevokeCertificates(nw.now)
		},
		"a peer's revocation": func(nw *testNetwork, a *testNode) {
			b := nw.nodes[1]
			b.own.Epoch++
			_ = b.RevokeCertificates(nw.now)
			a.learn(nw.now, a.ID(), b.MemberRecord())
		},
		"a peer's nomination": func(nw *testNetwork, a *testNode) {
			_, n, err := records.NewNomination(randomReader{nw.random}, a.identity, nw.genesis.Network(), nw.now, nomination)
			if err != nil {
				t.Fatal(err)
			}
			a.send(nw.now, a.active.ids[0], PullRequest{Kind: Nominations})
			a.Reply(nw.now, a.lastCall, PullResponse{Kind: Nominations, Records: Records{Nominations: []records.SignedNomination{{Nomination: n, Envelope: testutil.Must(n.Sign(a.identity))}}}})
		},
	} {
		nw, a := setup(true)
		if got := a.exchangeInterval(nw.now); got != calmIntervals*a.cfg.Interval {
			t.Fatalf("exchange interval of a calm view: got %s, want %s", got, calmIntervals*a.cfg.Interval)
		}
		a.nextExchange = nw.now.Add(calmIntervals * a.cfg.Interval)
		change(nw, a)
		want, next := a.cfg.Interval, nw.now.Add(a.cfg.Interval)
		if name == "nothing" {
			want, next = calmIntervals*a.cfg.Interval, nw.now.Add(calmIntervals*a.cfg.Interval)
		}
		if got := a.exchangeInterval(nw.now.Add(calmAfter - 1)); got != want || !a.nextExchange.Equal(next) {
			t.Errorf("after %s: got the interval %s and the next exchange in %s, want %s for both",
				name, got, a.nextExchange.Sub(nw.now), want)
		}
		if got := a.exchangeInterval(nw.now.Add(calmAfter)); got != calmIntervals*a.cfg.Interval {
			t.Errorf("%s after %s: got the interval %s, want %s", calmAfter, name, got, calmIntervals*a.cfg.Interval)
		}
	}
}

// A calm view is checked half as often, and each check is a maintenance round. Checks keep their normal rate
// if the view has a free slot, few peers are active or something has changed, and speed up while a peer is suspected.
func TestCalmViewSlowsChecks(t *testing.T) {
	for name, c := range map[string]struct {
		change       func(nw *testNetwork, a *testNode)
		check, round time.Duration // the time until the next check (at most) and the next maintenance round
	}{
		"nothing":     {func(_ *testNetwork, _ *testNode) {}, calmCheckInterval + roundSlack, calmCheckInterval + roundSlack},
		"free slot":   {func(_ *testNetwork, a *testNode) { a.view.Drop(a.view.Entries()[0].ID) }, checkInterval + roundSlack, checkInterval + roundSlack},
		"few active":  {func(_ *testNetwork, a *testNode) { a.active.ids, a.active.links = a.active.ids[:1], a.active.links[:1] }, checkInterval + roundSlack, checkInterval + roundSlack},
		"a change":    {func(nw *testNetwork, a *testNode) { a.markChanged(nw.now) }, checkInterval + roundSlack, checkInterval + roundSlack},
		"a suspicion": {func(nw *testNetwork, a *testNode) { a.makeSuspect(nw.now, a.active.ids[0]) }, checkInterval / 2, calmCheckInterval + roundSlack},
	} {
		for _, when := range []string{"before", "after"} { // when the change happens, relative to a check
			nw := convergedNetwork(t, 7, 4, 20*time.Second)
			a := nw.nodes[0]
			a.fillView()
			if when == "before" {
				c.change(nw, a)
			}
			a.nextRound = nw.now
			a.evaluate(nw.now)
			check, round := c.check, c.round
			if when == "after" {
				c.change(nw, a)
				switch name {
				case "free slot", "few active":
					continue // these have no effect until the next check
				case "a suspicion":
					check = calmCheckInterval + roundSlack // the check that is already scheduled may stay
				case "a change":
					check, round = roundSlack, roundSlack
				}
			}
			if got := a.nextCheck.Sub(nw.now); got > check || name == "nothing" && got < check {
				t.Errorf("%s %s a check: the next check is in %s, want at most %s (exactly, if nothing changed)",
					name, when, got, check)
			}
			if got := a.nextRound.Sub(nw.now); got != round {
				t.Errorf("%s %s a check: the next round is in %s, want %s", name, when, got, round)
			}
		}
	}
}

// If both the active slots and the view are full, a node occasionally drops an active peer and notifies it.
// Otherwise, a member that returns after a long time would find no free slot anywhere.
func TestFullActiveSetIsShuffled(t *testing.T) {
	for _, c := range []struct {
		active int
		full   bool // the view
		want   int  // dropped peers
	}{
		{active: MaxActive, full: true, want: 1},
		{active: MaxActive - 1, full: true, want: 0},
		{active: MaxActive, full: false, want: 0},
	} {
		nw := newNetwork(t, 3)
		nw.startServers(1)
		a := nw.nodes[0]
		// Negative numbers keep these members apart from those of fillView.
		for i := range c.active {
			a.putMember(a.fakeMember(-1-i), view.Alive)
			a.activate(a.fakeMember(-1 - i).ID)
		}
		if c.full {
			a.fillView()
		}
		a.Effects()
		a.shuffleActive(nw.now) // only schedules the first drop
		if len(a.active.ids) != c.active {
			t.Fatalf("%+v: got %d active peers after the first call, want none dropped yet", c, len(a.active.ids))
		}
		a.shuffleActive(nw.now.Add(2 * shuffleEvery))
		notified := 0
		for _, s := range a.Effects().Sends {
			if push, ok := s.Request.(PushRequest); ok && push.Parted {
				notified++
			}
		}
		if notified != c.want || len(a.active.ids) != c.active-c.want {
			t.Errorf("%+v: got %d active peers and %d notifications, want %d and %d",
				c, len(a.active.ids), notified, c.active-c.want, c.want)
		}
	}
}

// A node periodically dials cached members that are not in its full view. It does so less often while the view
// is calm, unless it lists a dead peer, which may have recovered.
func TestCalmViewSlowsDialsOfCachedAddresses(t *testing.T) {
	for name, c := range map[string]struct {
		state   view.State // of the cached member that is in the view
		changed bool
		want    time.Duration // until the next dial
	}{
		"no dead peer":         {view.Alive, false, cacheDialCalm},
		"a peer died long ago": {view.Dead, false, cacheDialLater},
		"a recent change":      {view.Alive, true, cacheDialLater},
	} {
		nw := convergedNetwork(t, 7, 4, 20*time.Second)
		a := nw.nodes[0]
		longAgo := nw.now.Add(-2 * recentlyLost)
		listed, unlisted := a.fakeMember(-1), a.fakeMember(-2)
		a.cache.keep(longAgo, listed)
		a.cache.keep(longAgo, unlisted)
		a.putMember(listed, c.state)
		a.fillView()
		if c.changed {
			a.markChanged(nw.now)
		}
		a.cache.nextDial = nw.now
		a.dialCache(nw.now)
		if got := a.cache.nextDial.Sub(nw.now); got != c.want {
			t.Errorf("%s: the next dial is in %s, want %s", name, got, c.want)
		}
	}
}

// A check that declares a peer dead is soon followed by a maintenance round, even in a calm view whose next round was
// scheduled for later.
func TestDeathFoundByACheckBringsTheNextCheckForward(t *testing.T) {
	nw := convergedNetwork(t, 7, 4, 20*time.Second)
	a := nw.nodes[0]
	client := nw.addNode("client", a, pki.Client)
	nw.advance(5 * time.Second)
	a.fillView()
	// Add a client that was last seen a minute ago, which the next check declares dead.
	e, _ := a.view.Put(nw.now, client.MemberRecord())
	e.State, e.Seen = view.Alive, nw.now.Add(-time.Minute)
	nw.now = nw.now.Add(10 * time.Second)
	a.nextRound = nw.now.Add(calmCheckInterval)
	a.evaluate(nw.now)
	if a.view.Get(client.ID()).State != view.Dead {
		t.Fatalf("the silent client is %s, want dead", a.view.Get(client.ID()).State)
	}
	if got := a.nextCheck.Sub(nw.now); got > roundSlack {
		t.Errorf("the next check is in %s, want at most %s", got, roundSlack)
	}
}

// A node with a full view whose active peers have stopped calling sends them all its heartbeat, but not forever.
func TestUncalledNodeShowsThatItRuns(t *testing.T) {
	nw := convergedNetwork(t, 5, 5, 20*time.Second)
	a := nw.nodes[0]
	a.fillView()
	for silence, want := range map[time.Duration]int{time.Second: 0, linkSilence / 2: 4, 2 * linkSilence: 0} {
		clear(a.calls)
		a.pace.calledAt = nw.now.Add(-silence)
		a.answerSilence(nw.now)
		if got := len(a.Effects().Sends); got != want {
			t.Errorf("after %s without a call: got %d probes, want %d", silence, got, want)
		}
	}
}
