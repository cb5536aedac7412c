package gossip

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// stoppedNetwork returns a network whose nodes have converged and then all been killed.
func stoppedNetwork(t *testing.T, seed uint64, nodes int) *testNetwork {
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

// Only one of a starting node's many cached members is running. The node dials the next one as soon as a
// connection is refused, without waiting for a check.
func TestOnlyRunningMemberIsFoundAtOnce(t *testing.T) {
	nw := stoppedNetwork(t, 1, 30)
	nw.nodes[11].start()
	nw.advance(time.Second)
	starting := nw.nodes[23]
	starting.start()
	nw.advance(checkInterval / 5)
	if len(starting.active.ids) == 0 {
		t.Errorf("no active peer after %d joins", starting.sent["JoinRequest"])
	}
}

// A node that finds no peer dials at most startDials members per check interval.
func TestIsolatedNodeLimitsItsDials(t *testing.T) {
	testenv.Long(t)
	nw := stoppedNetwork(t, 2, 100)
	a := nw.nodes[0]
	a.start()
	nw.advance(checkInterval * 9 / 10)
	if a.sent["JoinRequest"] > startDials {
		t.Errorf("got %d dials in the first interval, want at most %d", a.sent["JoinRequest"], startDials)
	}
	nw.advance(checkInterval)
	if a.sent["JoinRequest"] <= startDials {
		t.Errorf("got %d dials after the second interval, want more than %d", a.sent["JoinRequest"], startDials)
	}
}

// A node whose only cached address refuses the connection retries soon. When a whole network starts at once, the
// other node may just be slower.
func TestRefusedDialIsRepeatedSoon(t *testing.T) {
	nw := stoppedNetwork(t, 3, 2)
	a, b := nw.nodes[0], nw.nodes[1]
	b.start()
	nw.advance(checkInterval / 10) // b's first dial is refused
	a.start()
	a.step(func() { a.cache = addressCache{} }) // so that only b can make the connection
	nw.advance(checkInterval / 2)
	if len(b.active.ids) == 0 {
		t.Errorf("b has no active peer half a second after a started; it made %d dials", b.sent["JoinRequest"])
	}
}

// A starting node exchanges more often while it is discovering peers, unless its view is full.
func TestStartingNodeExchangesMoreOften(t *testing.T) {
	nw := newNetwork(t, 4)
	nw.startServers(5)
	nw.waitFor(5*time.Second, nw.allAlive)
	a := nw.nodes[0]
	soon := time.Duration(float64(a.cfg.Interval)*(1+jitter)) / startExchanges
	if due := a.nextExchange.Sub(nw.now); due > soon || !a.gathering(nw.now) {
		t.Errorf("the next exchange is in %s and gathering is %t, want at most %s and true", due, a.gathering(nw.now), soon)
	}

	// A new peer has no such effect on a node that started long ago.
	nw.advance(20 * time.Second)
	nw.addNode("late", a, pki.Server).step(func() { nw.nodes[5].Introduce(nw.now, a.ID(), nil) })
	a.nextExchange = nw.now.Add(a.cfg.Interval)
	a.detector.Came(nw.now) // records the arrival of a new peer
	a.hastenExchange(nw.now)
	if a.nextExchange.Sub(nw.now) != a.cfg.Interval {
		t.Errorf("long after the start, the next exchange is in %s, want %s", a.nextExchange.Sub(nw.now), a.cfg.Interval)
	}

	// Nor does it on a starting node whose view is full.
	nw = newNetwork(t, 4)
	nw.startServers(1)
	a = nw.nodes[0]
	a.fillView()
	a.detector.Came(nw.now)
	for _, full := range []bool{true, false} {
		for !full && a.view.Full() {
			a.view.Drop(a.view.Entries()[0].ID)
		}
		a.nextExchange = nw.now.Add(a.cfg.Interval)
		a.hastenExchange(nw.now)
		if (a.nextExchange.Sub(nw.now) < a.cfg.Interval) == full {
			t.Errorf("view is full: %t; the next exchange is in %s, want less than %s only if it is not full",
				full, a.nextExchange.Sub(nw.now), a.cfg.Interval)
		}
	}
}

// A new node does not push the member records that it learns in exchanges, because its peers already have them.
func TestNewNodeDoesNotPushRecordsFromExchanges(t *testing.T) {
	nw := newNetwork(t, 5)
	nw.startServers(30)
	nw.waitFor(20*time.Second, nw.allAlive)
	nw.advance(10 * time.Second)
	a := nw.addNode("late", nw.nodes[0], pki.Server)
	a.step(func() { a.Introduce(nw.now, nw.nodes[0].ID(), []*view.MemberRecord{nw.nodes[0].MemberRecord()}) })
	// For two seconds, sample the outbox more often than it is pushed.
	pushed := map[pki.ID]bool{}
	for range 400 {
		nw.advance(5 * time.Millisecond)
		for _, p := range a.outbox.pending {
			pushed[p.id] = true
		}
	}
	if !pushed[a.ID()] || len(a.view.Entries()) != 30 {
		t.Fatalf("the node pushed its own record: %t, and lists %d peers, want true and 30", pushed[a.ID()], len(a.view.Entries()))
	}
	if most := 1 + a.sent["JoinRequest"]; len(pushed) > most {
		t.Errorf("the node pushed %d records, want at most its own and those of the %d peers that it joined", len(pushed), most-1)
	}
}

// A starting node does push its own member record, even if an exchange caused the new one. That happens after a
// restore from a backup, when peers hold a newer record than the node itself.
func TestStartingNodePushesItsOwnRecord(t *testing.T) {
	nw := newNetwork(t, 7)
	nw.startServers(3)
	nw.waitFor(5*time.Second, nw.allAlive)
	a, b := nw.nodes[1], nw.nodes[2]
	a.kill()
	a.start()
	nw.strict = false // the node will report a possible clone
	newer := *a.MemberRecord()
	newer.Sequence += 10
	newer.Envelope.Payload = []byte("of another run")
	a.learn(nw.now, b.ID(), b.MemberRecord())
	a.outbox.pending = nil
	// The response has the node's own newer record, and that of a third node, which must not be pushed.
	a.exchanged(nw.now, &call{to: b.ID(), begun: nw.now}, ExchangeResponse{MemberRecords: []*view.MemberRecord{&newer, nw.nodes[0].MemberRecord()}})
	if len(a.outbox.pending) != 1 || a.outbox.pending[0].id != a.ID() {
		t.Errorf("pending pushes: got %+v, want only the node's own record", a.outbox.pending)
	}
}

// A starting node does not pull nominations while it is discovering peers. They can wait until the network has formed.
func TestStartingNodePostponesPullOfNominations(t *testing.T) {
	nw := newNetwork(t, 6)
	nw.startServers(4)
	nw.waitFor(5*time.Second, nw.allAlive)
	nw.advance(20 * time.Second)
	a := nw.nodes[0]
	var token pki.Token
	a.step(func() {
		token = mustFirst(a.Nominate(nw.now, NominateRequest{Mode: pki.Server, Life: time.Hour, Uses: 1}))
	})
	late := nw.addNode("late", a, pki.Server)
	began := nw.now
	late.step(func() { late.Introduce(nw.now, a.ID(), []*view.MemberRecord{a.MemberRecord()}) })
	for late.sent["NominationsRequest"] == 0 && nw.now.Sub(began) < 20*time.Second {
		nw.advance(5 * time.Millisecond)
		if late.sent["NominationsRequest"] > 0 && late.gathering(nw.now) {
			t.Fatalf("nominations were pulled %s after the start, while the node was still discovering peers", nw.now.Sub(began))
		}
	}
	nw.advance(100 * time.Millisecond)
	if _, ok := late.Nomination(token.ID()); !ok {
		t.Error("the nomination never reached the new node")
	}
}
