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
func (a *actor) broadcasted() (names []string) {
	for _, n := range a.notices {
		if n.Kind == KindBroadcast {
			names = append(names, n.Broadcast)
		}
	}
	return names
}

// The fault: a client-mode member says something while it reaches nobody. Nobody can ask it, so it tells it later.
func TestBroadcastOfACutOffClient(t *testing.T) {
	w, a, b := pair(t)
	client := w.add("client", a, pki.Client)
	client.do(func() { client.Introduce(w.now, a.ID(), []*view.Contact{a.Contact()}) })
	w.run(10 * time.Second)
	w.cut = func(x, y *actor) bool { return x == client || y == client }
	client.do(func() {
		if err := client.Broadcast(w.now, "hello", nil); err != nil {
			t.Error(err)
		}
	})
	w.run(5 * time.Second)
	w.cut = func(_, _ *actor) bool { return false }
	w.run(time.Minute)
	for _, x := range []*actor{a, b, client} {
		if got := x.broadcasted(); len(got) != 1 {
			t.Errorf("%s heard %q", x.name, got)
		}
	}
	client.requests(5 * time.Minute)
	if n := client.sent["BroadcastsRequest"]; n > 1 {
		t.Errorf("it tells %d times more", n)
	}
}

// The fault: a clock that was ahead is set right. What the node says then would be of a time to come, and nobody would take it.
func TestBroadcastAfterTheClockWasSetBack(t *testing.T) {
	w, a, b := pair(t)
	says := func(now time.Time, name string) {
		a.do(func() {
			if err := a.Broadcast(now, name, nil); err != nil {
				t.Error(err)
			}
		})
	}
	says(w.now.Add(time.Hour), "ahead")
	says(w.now, "right")
	says(w.now, "again")
	w.run(5 * time.Second)
	if got := b.broadcasted(); len(got) != 2 {
		t.Errorf("its peer heard %q", got)
	}
}

// The attack: a member dates its broadcasts back, so that each lives for a moment and makes place for another. It says no more than some times what others
// may, and they hear all that an honest one says at once in each ten minutes.
func TestBroadcastsDatedBack(t *testing.T) {
	testenv.Long(t)
	w, a, b := pair(t)
	rogue := w.add("rogue", a, pki.Server)
	for range 60 {
		var list []broadcasts.Sealed
		for i := range broadcasts.MaxOfOne {
			at := w.now.Add(time.Second - broadcasts.Life).UnixMilli()
			list = append(list, broadcasts.Sealed{Broadcast: pki.Broadcast{Sender: rogue.identity.Key(), Number: uint64(at) + uint64(i), Name: "flood"}, Chain: rogue.chain})
		}
		b.do(func() { b.Receive(w.now, rogue.ID(), PushRequest{Records: Records{Broadcasts: list}}) })
		w.run(time.Minute)
	}
	if n := len(b.broadcasted()); n > 24*broadcasts.MaxOfOne {
		t.Errorf("within an hour it tells of %d broadcasts of one member", n)
	}
	b.notices = nil
	for range 6 {
		for range broadcasts.MaxOfOne {
			a.do(func() {
				if err := a.Broadcast(w.now, "honest", nil); err != nil {
					t.Fatal(err)
				}
			})
		}
		if err := a.Broadcast(w.now, "honest", nil); err == nil {
			t.Error("one more is taken")
		}
		w.run(broadcasts.Life + time.Second)
	}
	if n := len(b.broadcasted()); n != 6*broadcasts.MaxOfOne {
		t.Errorf("of %d it heard %d", 6*broadcasts.MaxOfOne, n)
	}
}

// The attack: a stolen node broadcasts, and is evicted. A member that comes later is not handed the broadcast: it may not know the ruling yet.
func TestBroadcastOfTheEvictedIsNotPassedOn(t *testing.T) {
	w := settled(t, 3, 3, 5*time.Second)
	a, thief, late := w.nodes[0], w.nodes[1], w.nodes[2]
	thief.do(func() {
		if err := thief.Broadcast(w.now, "deploy", nil); err != nil {
			t.Error(err)
		}
	})
	w.run(time.Second)
	handed := func() int {
		return len(a.Receive(w.now, late.ID(), PullRequest{Kind: Broadcasts}).(PullResponse).Broadcasts)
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
	w := settled(t, 3, 3, 5*time.Second)
	a, thief, relay := w.nodes[0], w.nodes[1], w.nodes[2]
	if err := thief.Broadcast(w.now, "deploy", nil); err != nil {
		t.Fatal(err)
	}
	a.rules(RuleRequest{Peer: thief.ID()})
	push := PushRequest{Records: Records{Broadcasts: thief.broadcasts.Missing(nil, thief.cfg.Random)}}
	a.do(func() { a.Receive(w.now, relay.ID(), push) })
	if got := a.broadcasted(); len(got) > 0 {
		t.Errorf("it hears %q", got)
	}
}

// The fault: a broadcast reaches a node that has said goodbye. Its handlers have ended, so it must still be news after the restart.
func TestBroadcastAfterGoodbye(t *testing.T) {
	w, a, b := pair(t)
	b.do(func() { b.Leave(w.now) })
	deploy := broadcasts.Sealed{Broadcast: pki.Broadcast{Sender: a.identity.Key(), Number: uint64(w.now.UnixMilli()), Name: "deploy"}, Chain: a.chain}
	b.do(func() {
		b.Receive(w.now, a.ID(), PushRequest{Records: Records{Broadcasts: []broadcasts.Sealed{deploy}}})
	})
	if got := b.broadcasts.Heard(); len(got) > 0 {
		t.Errorf("%d count as heard", len(got))
	}
}

// Nodes stop or crash at random, often all at once, and some lose their list of delivered IDs. Each
// still delivers every broadcast exactly once.
func TestBroadcastsSurviveRestarts(t *testing.T) {
	for seed := range uint64(10) {
		w := settled(t, seed, 4, 5*time.Second)
		var sent []string
		for round := range 12 {
			for _, a := range w.nodes {
				if a.Machine == nil && w.r.IntN(3) > 0 {
					a.start()
				}
			}
			if a := w.nodes[w.r.IntN(len(w.nodes))]; a.Machine != nil {
				name := fmt.Sprintf("b%02d", round)
				a.do(func() { testutil.NoError(t, a.Broadcast(w.now, name, nil)) })
				sent = append(sent, name)
			}
			w.run(time.Duration(w.r.IntN(8000)) * time.Millisecond)
			for _, a := range w.nodes {
				if a.Machine == nil || w.r.IntN(4) == 0 {
					continue
				}
				if w.r.IntN(2) == 0 {
					a.do(func() { a.Leave(w.now) })
					if w.r.IntN(2) == 0 {
						a.disk.Heard = nil
					}
				}
				a.kill()
			}
			w.run(time.Second)
		}
		for _, a := range w.nodes {
			if a.Machine == nil {
				a.start()
			}
		}
		w.run(time.Minute)
		for _, a := range w.nodes {
			if got := slices.Sorted(slices.Values(a.broadcasted())); !slices.Equal(got, sent) {
				t.Errorf("seed %d: %s delivered %q, want %q", seed, a.name, got, sent)
			}
		}
	}
}

func TestRestartRevivesNoBroadcast(t *testing.T) {
	w := settled(t, 3, 3, 5*time.Second)
	a, thief, other := w.nodes[0], w.nodes[1], w.nodes[2]
	for _, sender := range []*actor{thief, other} {
		sender.do(func() { testutil.NoError(t, sender.Broadcast(w.now, "deploy", nil)) })
	}
	w.run(10 * time.Second)
	a.rules(RuleRequest{Peer: thief.ID()})
	offeredAfter := func(downtime time.Duration) []broadcasts.Sealed {
		a.kill()
		w.run(downtime)
		a.start()
		return a.Receive(w.now, other.ID(), PullRequest{Kind: Broadcasts}).(PullResponse).Broadcasts
	}
	if got := offeredAfter(0); len(got) != 1 || got[0].Sender != other.identity.Key() {
		t.Errorf("offers %d broadcasts, want only that of the remaining member", len(got))
	}
	if got := offeredAfter(broadcasts.Life); len(got) > 0 {
		t.Errorf("offers %d expired broadcasts", len(got))
	}
	if w.run(10 * time.Second); len(a.disk.Broadcasts) > 0 {
		t.Errorf("keeps %d expired broadcasts on disk", len(a.disk.Broadcasts))
	}
}
