package gossip

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// allStopped is a network whose nodes were whole, and have all been killed.
func allStopped(t *testing.T, seed uint64, nodes int) *testNetwork {
	t.Helper()
	nw := newNetwork(t, seed)
	nw.startServers(nodes)
	nw.waitFor(60*time.Second, nw.allAlive)
	nw.advance(10 * time.Second)
	for _, a := range nw.nodes {
		a.kill()
	}
	return nw
}

// Of many members that a node knows from before one runs: it is found at once, without waiting for a look between each few.
func TestWhoeverRunsIsFoundAtOnce(t *testing.T) {
	nw := allStopped(t, 1, 30)
	nw.nodes[11].start()
	nw.advance(time.Second)
	last := nw.nodes[23]
	last.start()
	if nw.advance(checkInterval / 5); len(last.active.ids) == 0 {
		t.Errorf("nobody was found after %d joins", last.sent["JoinRequest"])
	}
}

// A node that finds nobody dials a bounded number of members between two rounds.
func TestLonelyNodeDialsSoMany(t *testing.T) {
	testenv.Long(t)
	nw := allStopped(t, 2, 100)
	a := nw.nodes[0]
	a.start()
	if nw.advance(checkInterval * 9 / 10); a.sent["JoinRequest"] > startDials {
		t.Errorf("%d dials at once", a.sent["JoinRequest"])
	}
	if nw.advance(checkInterval); a.sent["JoinRequest"] <= startDials {
		t.Errorf("it went no further later: %d dials", a.sent["JoinRequest"])
	}
}

// Whose one address is refused tries it again soon: in a network that starts as one whoever is at that address may only be slower.
func TestRefusedDialIsRepeatedSoon(t *testing.T) {
	nw := allStopped(t, 3, 2)
	a, b := nw.nodes[0], nw.nodes[1]
	b.start()
	nw.advance(checkInterval / 10)
	a.start()
	a.step(func() { a.cache = addressCache{} }) // it must be found
	if nw.advance(checkInterval / 2); len(b.active.ids) == 0 {
		t.Errorf("not reached half a second after it had come; %d dials", b.sent["JoinRequest"])
	}
}

// While peers gather around a node that starts, it exchanges more often than later.
func TestExchangesOftenWhilePeersGather(t *testing.T) {
	nw := newNetwork(t, 4)
	nw.startServers(5)
	nw.waitFor(5*time.Second, nw.allAlive)
	a := nw.nodes[0]
	soon := time.Duration(float64(a.cfg.Interval)*(1+jitter)) / startExchanges
	if due := a.nextExchange.Sub(nw.now); due > soon || !a.gathering(nw.now) {
		t.Errorf("the next exchange is due in %s", due)
	}
	nw.advance(20 * time.Second)
	nw.addNode("late", a, pki.Server).step(func() { nw.nodes[5].Introduce(nw.now, a.ID(), nil) })
	a.nextExchange = nw.now.Add(a.cfg.Interval)
	a.detector.Came(nw.now)
	if a.hastenExchange(nw.now); a.nextExchange.Sub(nw.now) != a.cfg.Interval {
		t.Error("one that started long ago exchanges more often")
	}
	nw = newNetwork(t, 4)
	nw.startServers(1)
	a = nw.nodes[0]
	a.fill()
	a.detector.Came(nw.now)
	for _, full := range []bool{true, false} {
		for !full && a.view.Full() {
			a.view.Drop(a.view.Entries()[0].ID)
		}
		a.nextExchange = nw.now.Add(a.cfg.Interval)
		if a.hastenExchange(nw.now); (a.nextExchange.Sub(nw.now) < a.cfg.Interval) == full {
			t.Errorf("a full view %t: the next exchange is due in %s", full, a.nextExchange.Sub(nw.now))
		}
	}
}

// A newcomer does not tell on what it hears of by exchanges: that is old to the others.
func TestNewcomerTellsNoOldNews(t *testing.T) {
	nw := newNetwork(t, 5)
	nw.startServers(30)
	nw.waitFor(20*time.Second, nw.allAlive)
	nw.advance(10 * time.Second)
	a := nw.addNode("late", nw.nodes[0], pki.Server)
	a.step(func() { a.Introduce(nw.now, nw.nodes[0].ID(), []*view.Contact{nw.nodes[0].Contact()}) })
	told := map[pki.ID]bool{}
	for range 400 {
		nw.advance(5 * time.Millisecond)
		for _, p := range a.outbox.pending {
			told[p.id] = true
		}
	}
	if !told[a.ID()] || len(a.view.Entries()) != 30 {
		t.Fatalf("it told of %d, and holds %d", len(told), len(a.view.Entries()))
	}
	if most := 1 + a.sent["JoinRequest"]; len(told) > most {
		t.Errorf("it told of %d, itself and %d that it joined among them", len(told), most-1)
	}
}

// What a newcomer has to say of itself it tells on, also where an answer made it say so: of a restored folder peers hold a newer contact.
func TestNewcomerTellsOfItself(t *testing.T) {
	nw := newNetwork(t, 7)
	nw.startServers(3)
	nw.waitFor(5*time.Second, nw.allAlive)
	a, b := nw.nodes[1], nw.nodes[2]
	a.kill()
	a.start()
	nw.strict = false // it will say that its identity may be in use twice
	newer := *a.Contact()
	newer.Sequence, newer.Sealed.Payload = newer.Sequence+10, []byte("of another run")
	a.learn(nw.now, b.ID(), b.Contact())
	a.outbox.pending = nil
	a.exchanged(nw.now, &call{to: b.ID(), begun: nw.now}, ExchangeResponse{Contacts: []*view.Contact{&newer, nw.nodes[0].Contact()}})
	if len(a.outbox.pending) != 1 || a.outbox.pending[0].id != a.ID() {
		t.Errorf("it tells on %+v", a.outbox.pending)
	}
}

// Nominations are not asked for while peers gather: they can wait until a network has come together.
func TestNominationsWaitWhilePeersGather(t *testing.T) {
	nw := newNetwork(t, 6)
	nw.startServers(4)
	nw.waitFor(5*time.Second, nw.allAlive)
	nw.advance(20 * time.Second)
	a := nw.nodes[0]
	var token pki.Token
	a.step(func() {
		token = mustFirst(a.Nominate(nw.now, NominateRequest{Mode: pki.Server, Life: time.Hour, Uses: 1}))
	})
	late, began := nw.addNode("late", a, pki.Server), nw.now
	late.step(func() { late.Introduce(nw.now, a.ID(), []*view.Contact{a.Contact()}) })
	for late.sent["NominationsRequest"] == 0 && nw.now.Sub(began) < 20*time.Second {
		nw.advance(5 * time.Millisecond)
		if late.sent["NominationsRequest"] > 0 && late.gathering(nw.now) {
			t.Fatalf("asked %s after the start, while peers come", nw.now.Sub(began))
		}
	}
	nw.advance(100 * time.Millisecond)
	if _, ok := late.Nomination(token.ID()); !ok {
		t.Error("they never came")
	}
}
