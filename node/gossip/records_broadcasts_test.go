package gossip

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/broadcasts"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// told are the names of the broadcasts that a node told of.
func (tn *testNode) broadcasted() (names []string) {
	for _, n := range tn.events {
		if n.Kind == KindBroadcast {
			names = append(names, n.Broadcast)
		}
	}
	return names
}

// The fault: a client-mode member says something while it reaches nobody. Nobody can ask it, so it tells it later.
func TestBroadcastOfACutOffClient(t *testing.T) {
	nw, a, b := convergedPair(t)
	client := nw.addNode("client", a, pki.Client)
	client.step(func() { client.Introduce(nw.now, a.ID(), []*view.Contact{a.Contact()}) })
	nw.advance(10 * time.Second)
	nw.partitioned = func(x, y *testNode) bool { return x == client || y == client }
	client.step(func() {
		if err := client.Broadcast(nw.now, "hello", nil); err != nil {
			t.Error(err)
		}
	})
	nw.advance(5 * time.Second)
	nw.partitioned = func(_, _ *testNode) bool { return false }
	nw.advance(time.Minute)
	for _, x := range []*testNode{a, b, client} {
		if got := x.broadcasted(); len(got) != 1 {
			t.Errorf("%s heard %q", x.name, got)
		}
	}
	client.countRequests(5 * time.Minute)
	if n := client.sent["BroadcastsRequest"]; n > 1 {
		t.Errorf("it tells %d times more", n)
	}
}

// The fault: a clock that was ahead is set right. What the node says then would be of a time to come, and nobody would take it.
func TestBroadcastAfterTheClockWasSetBack(t *testing.T) {
	nw, a, b := convergedPair(t)
	says := func(now time.Time, name string) {
		a.step(func() {
			if err := a.Broadcast(now, name, nil); err != nil {
				t.Error(err)
			}
		})
	}
	says(nw.now.Add(time.Hour), "ahead")
	says(nw.now, "right")
	says(nw.now, "again")
	nw.advance(5 * time.Second)
	if got := b.broadcasted(); len(got) != 2 {
		t.Errorf("its peer heard %q", got)
	}
}

// The attack: a member dates its broadcasts back, so that each lives for a moment and makes place for another. It says no more than some times what others
// may, and they hear all that an honest one says at once in each ten minutes.
func TestBroadcastsDatedBack(t *testing.T) {
	testenv.Long(t)
	nw, a, b := convergedPair(t)
	rogue := nw.addNode("rogue", a, pki.Server)
	for range 60 {
		var list []broadcasts.Sealed
		for i := range broadcasts.MaxOfOne {
			at := nw.now.Add(time.Second - broadcasts.Life).UnixMilli()
			list = append(list, broadcasts.Sealed{Broadcast: pki.Broadcast{Sender: rogue.identity.Key(), Number: uint64(at) + uint64(i), Name: "flood"}, Chain: rogue.chain})
		}
		b.step(func() { b.Receive(nw.now, rogue.ID(), PushRequest{Records: Records{Broadcasts: list}}) })
		nw.advance(time.Minute)
	}
	if n := len(b.broadcasted()); n > 24*broadcasts.MaxOfOne {
		t.Errorf("within an hour it tells of %d broadcasts of one member", n)
	}
	b.events = nil
	for range 6 {
		for range broadcasts.MaxOfOne {
			a.step(func() {
				if err := a.Broadcast(nw.now, "honest", nil); err != nil {
					t.Fatal(err)
				}
			})
		}
		if err := a.Broadcast(nw.now, "honest", nil); err == nil {
			t.Error("one more is taken")
		}
		nw.advance(broadcasts.Life + time.Second)
	}
	if n := len(b.broadcasted()); n != 6*broadcasts.MaxOfOne {
		t.Errorf("of %d it heard %d", 6*broadcasts.MaxOfOne, n)
	}
}

// The attack: a stolen node broadcasts, and is evicted. A member that comes later is not handed the broadcast: it may not know the ruling yet.
func TestBroadcastOfTheEvictedIsNotPassedOn(t *testing.T) {
	nw := convergedNetwork(t, 3, 3, 5*time.Second)
	a, thief, late := nw.nodes[0], nw.nodes[1], nw.nodes[2]
	thief.step(func() {
		if err := thief.Broadcast(nw.now, "deploy", nil); err != nil {
			t.Error(err)
		}
	})
	nw.advance(time.Second)
	handed := func() int {
		return len(a.Receive(nw.now, late.ID(), PullRequest{Kind: Broadcasts}).(PullResponse).Broadcasts)
	}
	a.rules(RuleRequest{Peer: thief.ID()})
	if handed() != 0 {
		t.Error("it is passed on after the eviction")
	}
	a.rules(RuleRequest{Peer: thief.ID(), Vouch: true})
	if handed() != 1 {
		t.Error("it is not passed on once its sender is back")
	}
}

// The attack: an evicted node broadcasts through a member that has not heard of the eviction.
func TestRelayedBroadcastOfTheEvicted(t *testing.T) {
	nw := convergedNetwork(t, 3, 3, 5*time.Second)
	a, thief, relay := nw.nodes[0], nw.nodes[1], nw.nodes[2]
	if err := thief.Broadcast(nw.now, "deploy", nil); err != nil {
		t.Fatal(err)
	}
	a.rules(RuleRequest{Peer: thief.ID()})
	push := PushRequest{Records: Records{Broadcasts: thief.records.broadcasts.Missing(nil, thief.cfg.Random)}}
	a.step(func() { a.Receive(nw.now, relay.ID(), push) })
	if got := a.broadcasted(); len(got) > 0 {
		t.Errorf("it hears %q", got)
	}
}

// The fault: a broadcast reaches a node that has said goodbye. Its handlers have ended, so it must still be news after the restart.
func TestBroadcastAfterGoodbye(t *testing.T) {
	nw, a, b := convergedPair(t)
	b.step(func() { b.Leave(nw.now) })
	deploy := broadcasts.Sealed{Broadcast: pki.Broadcast{Sender: a.identity.Key(), Number: uint64(nw.now.UnixMilli()), Name: "deploy"}, Chain: a.chain}
	b.step(func() {
		b.Receive(nw.now, a.ID(), PushRequest{Records: Records{Broadcasts: []broadcasts.Sealed{deploy}}})
	})
	if got := b.records.broadcasts.Heard(); len(got) > 0 {
		t.Errorf("%d count as heard", len(got))
	}
}

// Nodes stop or crash at random, often all at once, and some lose their list of delivered IDs. Each
// still delivers every broadcast exactly once.
func TestBroadcastsSurviveRestarts(t *testing.T) {
	testenv.Long(t)
	for seed := range uint64(10) {
		nw := convergedNetwork(t, seed, 4, 5*time.Second)
		var sent []string
		for round := range 12 {
			for _, a := range nw.nodes {
				if a.Machine == nil && nw.random.IntN(3) > 0 {
					a.start()
				}
			}
			if a := nw.nodes[nw.random.IntN(len(nw.nodes))]; a.Machine != nil {
				name := fmt.Sprintf("b%02d", round)
				a.step(func() { testutil.NoError(t, a.Broadcast(nw.now, name, nil)) })
				sent = append(sent, name)
			}
			nw.advance(time.Duration(nw.random.IntN(8000)) * time.Millisecond)
			for _, a := range nw.nodes {
				if a.Machine == nil || nw.random.IntN(4) == 0 {
					continue
				}
				if nw.random.IntN(2) == 0 {
					a.step(func() { a.Leave(nw.now) })
					if nw.random.IntN(2) == 0 {
						a.disk.Heard = nil
					}
				}
				a.kill()
			}
			nw.advance(time.Second)
		}
		for _, a := range nw.nodes {
			if a.Machine == nil {
				a.start()
			}
		}
		nw.advance(time.Minute)
		for _, a := range nw.nodes {
			if got := slices.Sorted(slices.Values(a.broadcasted())); !slices.Equal(got, sent) {
				t.Errorf("seed %d: %s delivered %q, want %q", seed, a.name, got, sent)
			}
		}
	}
}

func TestRestartRevivesNoBroadcast(t *testing.T) {
	nw := convergedNetwork(t, 3, 3, 5*time.Second)
	a, thief, other := nw.nodes[0], nw.nodes[1], nw.nodes[2]
	for _, sender := range []*testNode{thief, other} {
		sender.step(func() { testutil.NoError(t, sender.Broadcast(nw.now, "deploy", nil)) })
	}
	nw.advance(10 * time.Second)
	a.rules(RuleRequest{Peer: thief.ID()})
	offeredAfter := func(downtime time.Duration) []broadcasts.Sealed {
		a.kill()
		nw.advance(downtime)
		a.start()
		return a.Receive(nw.now, other.ID(), PullRequest{Kind: Broadcasts}).(PullResponse).Broadcasts
	}
	if got := offeredAfter(0); len(got) != 1 || got[0].Sender != other.identity.Key() {
		t.Errorf("offers %d broadcasts, want only that of the remaining member", len(got))
	}
	if got := offeredAfter(broadcasts.Life); len(got) > 0 {
		t.Errorf("offers %d expired broadcasts", len(got))
	}
	if nw.advance(10 * time.Second); len(a.disk.Broadcasts) > 0 {
		t.Errorf("keeps %d expired broadcasts on disk", len(a.disk.Broadcasts))
	}
}
