package gossip

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// deliveredBroadcasts returns the names of the broadcasts that the node has delivered as events.
func (tn *testNode) deliveredBroadcasts() (names []string) {
	for _, n := range tn.events {
		if n.Kind == KindBroadcast {
			names = append(names, n.Broadcast)
		}
	}
	return names
}

// A client broadcasts while it is cut off. No member can pull from a client, so it offers the broadcast after it
// reconnects, and then stops.
func TestBroadcastOfACutOffClient(t *testing.T) {
	nw, a, b := convergedPair(t)
	client := nw.addNode("client", a, pki.Client)
	client.step(func() { client.Introduce(nw.now, a.ID(), []*view.MemberRecord{a.MemberRecord()}) })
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
		if got := x.deliveredBroadcasts(); len(got) != 1 {
			t.Errorf("%s delivered %q, want one broadcast", x.name, got)
		}
	}
	client.countRequests(5 * time.Minute)
	if n := client.sent["BroadcastsRequest"]; n > 1 {
		t.Errorf("the client sent %d more requests for broadcasts, want at most 1", n)
	}
}

// A broadcast's number follows its sender's clock. After a clock that was an hour fast is corrected, new broadcasts
// must not continue from the number in the future, which every peer would reject.
func TestBroadcastAfterTheClockWasSetBack(t *testing.T) {
	nw, a, b := convergedPair(t)
	broadcast := func(now time.Time, name string) {
		a.step(func() {
			if err := a.Broadcast(now, name, nil); err != nil {
				t.Error(err)
			}
		})
	}
	broadcast(nw.now.Add(time.Hour), "ahead")
	broadcast(nw.now, "right")
	broadcast(nw.now, "again")
	nw.advance(5 * time.Second)
	if got := b.deliveredBroadcasts(); len(got) != 2 {
		t.Errorf("the peer delivered %q, want the two broadcasts after the correction", got)
	}
}

// A malicious member backdates its broadcasts, so that each expires at once and frees its slot. It gains only a small
// multiple of the normal quota. An honest member can still use its whole quota every ten minutes.
func TestBackdatedBroadcastsAreRateLimited(t *testing.T) {
	testenv.Long(t)
	nw, a, b := convergedPair(t)
	rogue := nw.addNode("rogue", a, pki.Server)
	// Every minute for an hour, the rogue sends a whole quota of broadcasts that expire a second later.
	for range 60 {
		var list []records.SignedBroadcast
		for i := range records.MaxBroadcastsOfOne {
			at := nw.now.Add(time.Second - records.BroadcastLife).UnixMilli()
			list = append(list, records.SignedBroadcast{Broadcast: pki.Broadcast{Sender: rogue.identity.Key(), Number: uint64(at) + uint64(i), Name: "flood"}, Chain: rogue.chain})
		}
		b.step(func() { b.Receive(nw.now, rogue.ID(), PushRequest{Records: Records{Broadcasts: list}}) })
		nw.advance(time.Minute)
	}
	// An honest member gets 6 quotas in an hour, and the rogue may get four times as many.
	if n := len(b.deliveredBroadcasts()); n > 24*records.MaxBroadcastsOfOne {
		t.Errorf("delivered %d broadcasts of one member in an hour, want at most %d", n, 24*records.MaxBroadcastsOfOne)
	}

	// The honest member a uses its whole quota six times.
	b.events = nil
	for range 6 {
		for range records.MaxBroadcastsOfOne {
			a.step(func() {
				if err := a.Broadcast(nw.now, "honest", nil); err != nil {
					t.Fatal(err)
				}
			})
		}
		if err := a.Broadcast(nw.now, "honest", nil); err == nil {
			t.Errorf("Broadcast succeeded beyond the quota of %d", records.MaxBroadcastsOfOne)
		}
		nw.advance(records.BroadcastLife + time.Second)
	}
	if n := len(b.deliveredBroadcasts()); n != 6*records.MaxBroadcastsOfOne {
		t.Errorf("delivered %d honest broadcasts, want %d", n, 6*records.MaxBroadcastsOfOne)
	}
}

// A compromised node broadcasts and is evicted. A member that pulls later does not get the broadcast, because it may
// not know of the eviction yet. After a vouch for the sender, the broadcast is passed on again. Members that know of
// the eviction also skip the handler runs that they have queued for it.
// The broadcast occupies the table for its ten minutes all the same.
func TestBroadcastOfTheEvictedIsNotPassedOn(t *testing.T) {
	nw := convergedNetwork(t, 3, 3, 5*time.Second)
	a, thief, late := nw.nodes[0], nw.nodes[1], nw.nodes[2]
	thief.step(func() {
		if err := thief.Broadcast(nw.now, "deploy", nil); err != nil {
			t.Error(err)
		}
	})
	nw.advance(time.Second)
	countPulled := func() int {
		return len(a.Receive(nw.now, late.ID(), PullRequest{Kind: Broadcasts}).(PullResponse).Broadcasts)
	}
	a.planAndSign(RevocationRequest{Peer: thief.ID()})
	if countPulled() != 0 {
		t.Error("the broadcast is passed on after its sender was evicted")
	}
	a.planAndSign(RevocationRequest{Peer: thief.ID(), Vouch: true})
	if countPulled() != 1 {
		t.Error("the broadcast is not passed on after its sender was reinstated")
	}
}

// An evicted node broadcasts through a member that does not know of the eviction. A node that knows of it does not
// deliver the broadcast.
func TestRelayedBroadcastOfEvictedSenderIsDropped(t *testing.T) {
	nw := convergedNetwork(t, 3, 3, 5*time.Second)
	a, thief, relay := nw.nodes[0], nw.nodes[1], nw.nodes[2]
	// Without a step, the effects are not carried out, so the broadcast is not sent yet.
	if err := thief.Broadcast(nw.now, "deploy", nil); err != nil {
		t.Fatal(err)
	}
	a.planAndSign(RevocationRequest{Peer: thief.ID()})
	push := PushRequest{Records: Records{Broadcasts: thief.records.broadcasts.Missing(nil, thief.cfg.Random)}}
	a.step(func() { a.Receive(nw.now, relay.ID(), push) })
	if got := a.deliveredBroadcasts(); len(got) > 0 {
		t.Errorf("delivered %q, want nothing", got)
	}
}

// A broadcast reaches a node that has left. Its handlers have stopped, so it must deliver the broadcast after a restart.
func TestBroadcastAfterLeaveIsNotMarkedDelivered(t *testing.T) {
	nw, a, b := convergedPair(t)
	b.step(func() { b.Leave(nw.now) })
	deploy := records.SignedBroadcast{Broadcast: pki.Broadcast{Sender: a.identity.Key(), Number: uint64(nw.now.UnixMilli()), Name: "deploy"}, Chain: a.chain}
	b.step(func() {
		b.Receive(nw.now, a.ID(), PushRequest{Records: Records{Broadcasts: []records.SignedBroadcast{deploy}}})
	})
	if got := b.records.broadcasts.Heard(); len(got) > 0 {
		t.Errorf("%d broadcasts are marked as delivered, want 0", len(got))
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
				// Three in four running nodes stop, half of them gracefully.
				if a.Machine == nil || nw.random.IntN(4) == 0 {
					continue
				}
				if nw.random.IntN(2) == 0 {
					a.step(func() { a.Leave(nw.now) })
					// After a crash, the list can be the only record of a delivery, until a peer sends the broadcast again.
					holdsAll := len(a.records.broadcasts.All()) == len(a.records.broadcasts.Heard())
					if nw.random.IntN(2) == 0 && holdsAll {
						a.disk.Heard = nil // it loses its list of delivered IDs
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
			if got := slices.Sorted(slices.Values(a.deliveredBroadcasts())); !slices.Equal(got, sent) {
				t.Errorf("seed %d: %s delivered %q, want %q", seed, a.name, got, sent)
			}
		}
	}
}

// After a restart, a node passes on neither the saved broadcast of an evicted sender nor an expired one.
func TestRestartRevivesNoBroadcast(t *testing.T) {
	nw := convergedNetwork(t, 3, 3, 5*time.Second)
	a, thief, other := nw.nodes[0], nw.nodes[1], nw.nodes[2]
	for _, sender := range []*testNode{thief, other} {
		sender.step(func() { testutil.NoError(t, sender.Broadcast(nw.now, "deploy", nil)) })
	}
	nw.advance(10 * time.Second)
	a.planAndSign(RevocationRequest{Peer: thief.ID()})
	offeredAfter := func(downtime time.Duration) []records.SignedBroadcast {
		a.kill()
		nw.advance(downtime)
		a.start()
		return a.Receive(nw.now, other.ID(), PullRequest{Kind: Broadcasts}).(PullResponse).Broadcasts
	}
	if got := offeredAfter(0); len(got) != 1 || got[0].Sender != other.identity.Key() {
		t.Errorf("offers %d broadcasts, want only that of the remaining member", len(got))
	}
	if got := offeredAfter(records.BroadcastLife); len(got) > 0 {
		t.Errorf("offers %d expired broadcasts", len(got))
	}
	nw.advance(10 * time.Second)
	if len(a.disk.Broadcasts) > 0 {
		t.Errorf("keeps %d expired broadcasts on disk", len(a.disk.Broadcasts))
	}
}
