package view

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// checkBounds fails the test if v exceeds a size limit or breaks an invariant.
func checkBounds(t *testing.T, v *View) {
	t.Helper()
	servers, clients, fallen := 0, 0, 0
	for i, e := range v.entries {
		switch {
		case e.State.Fallen():
			fallen++
		case e.Mode == pki.Server:
			servers++
		default:
			clients++
		}
		if i > 0 && v.entries[i-1].ID.Compare(e.ID) >= 0 {
			t.Fatal("the entries are not ordered by ID")
		}
	}
	tooManyEntries := servers > MaxServers || clients > MaxClients || fallen > MaxFallen
	tooManyTombstones := len(v.tombstones) > MaxTombstones || len(v.longLived) > maxLongLived
	queued := len(v.shortLived) + len(v.longLived)
	if tooManyEntries || tooManyTombstones || queued != len(v.tombstones) {
		t.Fatalf("a limit or invariant is broken: %d servers, %d clients, %d dead or left, %d tombstones, %d queued tombstones",
			servers, clients, fallen, len(v.tombstones), queued)
	}
	for _, id := range slices.Concat(v.shortLived, v.longLived) {
		if _, ok := v.tombstones[id]; !ok {
			t.Fatal("a tombstone queue lists an ID that has no tombstone")
		}
	}
	const limit = 1 + MaxServers + MaxFallen
	if digest, held, _ := v.Digest(0, &MemberRecord{}, 0, limit, nil, nil); len(digest) > limit || len(digest) != len(held) {
		t.Fatalf("the digest has %d versions and %d entries, want equal numbers of at most %d", len(digest), len(held), limit)
	}
}

// chains returns the chains of n members admitted by the owner of chain. Their keys are derived from the numbers that start
// at first.
func (g testNetwork) chains(by *pki.Identity, chain pki.Chain, first, n int, mode pki.Mode) []pki.Chain {
	out := make([]pki.Chain, n)
	for i := range out {
		out[i] = g.admit(by, chain, pki.Key(fakeRecord(first+i, chain, start).ID), mode)
	}
	return out
}

// The view stays within its limits while it receives 100,000 fabricated records of servers, clients and members that left.
// Half of them count as heard from, and entries expire in waves.
func TestViewStaysBoundedUnderFlood(t *testing.T) {
	testenv.Long(t)
	g := newNetwork()
	servers := g.chains(g.root, g.chain, 0, 100, pki.Server)
	clients := g.chains(g.root, g.chain, 1000, 20, pki.Client)
	v := New(pki.ID{})
	now := start
	for i := range 100_000 {
		c := fakeRecord(i, servers[i%len(servers)], now)
		// Of every 16 records, one is of a client and one is a graceful leave.
		switch i % 16 {
		case 0:
			c = fakeRecord(i, clients[i/16%len(clients)], now)
		case 1:
			c.Left = true
		}
		if v.Judge(now, c) == Newer {
			e, _ := v.Put(now, c)
			e.heartbeats.heard = i%2 == 0
		}
		if e := v.entries[i%len(v.entries)]; i%16 == 2 && (e.State == Dead || e.State == Unheard) {
			v.Revive(now, e.ID)
		}
		if i%500 == 0 { // a wave: up to 16 s pass, and entries expire
			checkBounds(t, v)
			now = now.Add(time.Duration(i%17) * time.Second)
			v.Expire(now)
			checkBounds(t, v)
		}
	}
	checkBounds(t, v)
}

// A full view stays within its limits when all its dead and departed members return at once.
func TestReturningMembersKeepViewBounded(t *testing.T) {
	g := newNetwork()
	v := New(pki.ID{})
	chains := g.chains(g.root, g.chain, 0, 2*MaxServers, pki.Server)
	now := start

	// The first wave fills the view, and then half of it leaves and the other half dies. The second wave fills it again.
	for wave := range 2 {
		for i := range MaxServers {
			e := put(t, v, now, fakeRecord(wave*MaxServers+i, chains[wave*MaxServers+i], now))
			e.heartbeats.heard = true
			v.setState(e, Alive)
			if wave == 0 && i%2 == 0 {
				v.setState(e, Left)
			}
		}
		if wave == 0 {
			for _, e := range slices.Clone(v.entries) {
				if e.State == Alive {
					v.Convict(now, e.ID, "silent")
				}
			}
		}
	}

	// The first wave returns: the dead are revived, and those that left send a newer record.
	for i := range MaxServers {
		c := *fakeRecord(i, chains[i], now)
		if e := v.Get(c.ID); e.State == Dead {
			v.Revive(now, c.ID)
		} else {
			c.Sequence = 2
			if v.Judge(now, &c) == Newer {
				v.Put(now, &c)
			}
		}
		checkBounds(t, v)
	}
	if n := v.servers; n != MaxServers {
		t.Errorf("got %d live servers, want %d", n, MaxServers)
	}
}

// Members that were admitted in both modes switch modes, or retract a leave, with a newer or a conflicting record. A full
// view must refuse the record or drop another entry, so that it stays within its limits.
func TestModeChangeKeepsViewBounded(t *testing.T) {
	g := newNetwork()
	count := MaxServers + 40
	servers := g.chains(g.root, g.chain, 0, count, pki.Server)
	clients := g.chains(g.root, g.chain, 0, count, pki.Client)
	// The stored records have sequence 1, so another record with that sequence conflicts.
	for what, sequence := range map[string]uint64{"newer": 2, "conflicting": 1} {
		v := New(pki.ID{})
		for i := range count { // the last 40 are in client mode or have left
			c := fakeRecord(i, servers[i], start)
			if i >= MaxServers && i%2 == 0 {
				c = fakeRecord(i, clients[i], start)
			}
			c.Left = i >= MaxServers && i%2 == 1
			if e := put(t, v, start, c); !c.Left {
				v.setState(e, Alive)
			}
		}
		checkBounds(t, v)

		// The last 40 come back as servers, although the view is full.
		for i := MaxServers; i < count; i++ {
			c := *fakeRecord(i, servers[i], start)
			c.Sequence, c.Envelope.Payload = sequence, []byte{0}
			switch v.Judge(start, &c) {
			case Newer:
				v.Put(start, &c)
			case Conflict:
				v.Settle(start, &c)
			case Full:
			default:
				t.Errorf("%s: Judge = %s, want Newer, Conflict or Full", what, v.Judge(start, &c))
			}
			checkBounds(t, v)
		}

		// All members switch to client mode.
		for i := range count {
			c := *fakeRecord(i, clients[i], start)
			c.Sequence, c.Envelope.Payload = sequence+1, []byte{1}
			if v.Judge(start, &c) == Newer {
				v.Put(start, &c)
			}
			checkBounds(t, v)
		}
	}
}

// An attacker has thousands of members join and leave, to push out the tombstone of a long-lived peer and then replay an old
// record of it. The tombstone survives, unless the attacker's members are long-lived too.
// The attacker can still make the node forget departed peers that were present for less than ten minutes.
func TestChurnDoesNotDisplaceLongLivedTombstone(t *testing.T) {
	g := newNetwork()
	honest := g.writer(1, pki.Server)
	v := New(pki.ID{})

	// The honest peer is dropped at record 5, after a long life. Its record 4 is the one to replay.
	e := put(t, v, start, honest.memberRecord(5))
	v.setState(e, Alive)
	e.Seen = start.Add(longLivedAfter)
	v.Drop(e.ID)
	chains := g.chains(g.root, g.chain, 0, 100, pki.Server)
	// churn adds and drops the members numbered from to to-1, each after it has sent heartbeats for life.
	churn := func(from, to int, life time.Duration) {
		for i := from; i < to; i++ {
			e := put(t, v, start, fakeRecord(i, chains[i%len(chains)], start))
			e.Seen = start.Add(life)
			v.Drop(e.ID)
		}
		checkBounds(t, v)
	}

	// Short-lived members displace only each other's tombstones.
	churn(0, 3*MaxTombstones, longLivedAfter-1)
	if n := len(v.tombstones); n != MaxTombstones {
		t.Errorf("got %d tombstones, want %d", n, MaxTombstones)
	}
	if verdict := v.Judge(start, honest.memberRecord(4)); verdict != Old {
		t.Errorf("old record of the long-lived peer after short-lived churn: Judge = %s, want Old", verdict)
	}
	churn(0, 1, 0) // one of the short-lived members joins and is dropped again

	// Enough long-lived members displace the tombstone, so the replay is accepted.
	churn(3*MaxTombstones, 3*MaxTombstones+maxLongLived, longLivedAfter)
	if verdict := v.Judge(start, honest.memberRecord(4)); verdict != Newer {
		t.Errorf("old record of the long-lived peer after long-lived churn: Judge = %s, want Newer", verdict)
	}
}

// The view holds 100 honest members when an attacker admits thousands more, in trees of several shapes. No honest member is
// dropped, and a new honest member still gets in.
func TestOneMemberCannotCrowdOut(t *testing.T) {
	g := newNetwork()
	attacker := identity(7)
	attackerChain := g.admit(g.root, g.chain, attacker.Key(), pki.Server)
	shapes := map[string]func() []pki.Chain{
		"many children": func() []pki.Chain { return g.chains(attacker, attackerChain, 5000, 1000, pki.Server) },
		"many grandchildren": func() (out []pki.Chain) {
			for i := range 100 {
				child := identity(100 + i)
				chain := g.admit(attacker, attackerChain, child.Key(), pki.Server)
				out = append(append(out, chain), g.chains(child, chain, 5000+10*i, 10, pki.Server)...)
			}
			return out
		},
		"a deep chain": func() (out []pki.Chain) {
			by, chain := attacker, attackerChain
			for i := range 12 {
				child := identity(300 + i)
				chain = g.admit(by, chain, child.Key(), pki.Server)
				out = append(append(out, chain), g.chains(child, chain, 5000+100*i, 60, pki.Server)...)
				by = child
			}
			return out
		},
	}
	for name, shape := range shapes {
		v := New(pki.ID{})
		honest := g.chains(g.root, g.chain, 0, 101, pki.Server)
		for i, chain := range honest[:100] {
			e := put(t, v, start, fakeRecord(i, chain, start))
			e.heartbeats.heard = i > 0
			v.setState(e, min(State(i), Alive)) // member 0 stays unheard, the easiest to drop; the others are alive
		}

		// The attacker's descendants offer 5,000 records.
		descendants := shape()
		for i := range 5000 {
			now := start.Add(time.Duration(i) * time.Millisecond)
			c := fakeRecord(10_000+i, descendants[i%len(descendants)], now)
			if v.Judge(now, c) == Newer {
				e, _ := v.Put(now, c)
				v.setState(e, State(i%3)) // unheard, alive or late
			}
		}
		checkBounds(t, v)
		for i := range 100 {
			if v.Get(fakeRecord(i, g.chain, start).ID) == nil {
				t.Errorf("%s: honest member %d was crowded out", name, i)
			}
		}

		// The last honest member joins the full view.
		_, dropped := v.Put(start, fakeRecord(100, honest[100], start))
		if e := v.Get(fakeRecord(100, g.chain, start).ID); e == nil || dropped.IsZero() {
			t.Errorf("%s: a new honest member did not displace another entry", name)
		}
	}
}

// A full view drops an entry of the largest branch: first one that was never heard from, then the one heard from longest
// ago. It drops nothing unless that branch has at least two more entries than the newcomer's.
func TestFullViewDropsFromLargestBranch(t *testing.T) {
	g := newNetwork()
	a, b := identity(1), identity(2)
	chainA, chainB := g.admit(g.root, g.chain, a.Key(), pki.Server), g.admit(g.root, g.chain, b.Key(), pki.Server)
	ofA, ofB := g.chains(a, chainA, 0, 200, pki.Server), g.chains(b, chainB, 200, 200, pki.Server)
	v := New(pki.ID{})

	// Branch A gets entries 0 to 129, and branch B the other 126. Lower numbers were heard from longer ago.
	for i := range MaxServers {
		chain := ofA[i%200]
		if i >= 130 {
			chain = ofB[i-130]
		}
		e := put(t, v, start.Add(time.Duration(i)*time.Second), fakeRecord(i, chain, start))
		v.setState(e, Alive)
	}
	id := func(i int) pki.ID { return fakeRecord(i, chainA, start).ID }
	for _, i := range []int{50, 60, 200} { // two in branch A and one in branch B
		v.setState(v.Get(id(i)), Unheard)
	}
	now := start.Add(time.Hour)

	// Two newcomers in branch B replace the unheard entries of branch A.
	for i, want := range []string{"50", "60"} {
		c := fakeRecord(1000+i, ofB[150+i], now)
		if verdict := v.Judge(now, c); verdict != Newer {
			t.Fatalf("newcomer %d: Judge = %s, want Newer", i, verdict)
		}
		_, dropped := v.Put(now, c)
		v.setState(v.Get(c.ID), Alive)
		if got := nameOf(dropped, id, MaxServers); got != want {
			t.Errorf("newcomer %d replaces %s, want %s", i, got, want)
		}
	}
	if got := v.Judge(now, fakeRecord(1002, ofB[160], now)); got != Full { // both branches now have 128 entries
		t.Errorf("with branches of equal size: Judge = %s, want Full", got)
	}

	// Two unheard entries in branch A replace two of branch B, which makes A the larger again.
	v.Drop(id(201))
	v.Drop(id(202))
	put(t, v, now, fakeRecord(1003, ofA[199], now))
	put(t, v, now, fakeRecord(1004, ofA[198], now)) // A has 130 entries, and B has 126
	_, dropped := v.Put(now, fakeRecord(1005, ofB[161], now))
	if got := nameOf(dropped, id, 1005); got != "1003" && got != "1004" {
		t.Errorf("dropped entry %s, want one of the unheard entries 1003 and 1004", got)
	}
}

// nameOf returns the index below n whose ID is dropped, or "nobody".
func nameOf(dropped pki.ID, id func(int) pki.ID, n int) string {
	for i := range n {
		if id(i) == dropped {
			return fmt.Sprint(i)
		}
	}
	return "nobody"
}

// Squeeze frees a slot in a full view by dropping an inactive entry of the newcomer's own branch.
func TestSqueeze(t *testing.T) {
	g, v := newNetwork(), New(pki.ID{1})
	if _, ok := v.Squeeze(fakeRecord(0, g.chain, start)); ok {
		t.Error("Squeeze dropped an entry of an empty view")
	}

	// Fill the view from two branches of equal size, so that a newcomer in branch 0 finds no slot.
	left, right := identity(1), identity(2)
	chains := []pki.Chain{g.admit(g.root, g.chain, left.Key(), pki.Server), g.admit(g.root, g.chain, right.Key(), pki.Server)}
	branchOf := map[pki.ID]int{}
	for i := range MaxServers {
		c := fakeRecord(i, chains[i%2], start)
		put(t, v, start, c)
		branchOf[c.ID] = i % 2
	}
	newcomer := fakeRecord(MaxServers, chains[0], start)
	if verdict := v.Judge(start, newcomer); verdict != Full {
		t.Fatalf("Judge = %s, want Full", verdict)
	}

	// Nothing can be dropped while all peers are active.
	for _, e := range v.Entries() {
		e.Active = true
	}
	if _, ok := v.Squeeze(newcomer); ok {
		t.Error("Squeeze dropped an active peer")
	}

	// Only the first entry stays active.
	for _, e := range v.Entries()[1:] {
		e.Active = false
	}
	protected := v.Entries()[0].ID
	dropped, ok := v.Squeeze(newcomer)
	if !ok || dropped == protected || branchOf[dropped] != 0 || v.Get(dropped) != nil {
		t.Errorf("Squeeze dropped an entry of branch %d (ok = %t), want an inactive entry of branch 0", branchOf[dropped], ok)
	}
	put(t, v, start, newcomer) // fails the test unless there is a slot now
}

// A full view drops only inactive entries of the largest branch, and refuses the newcomer if there are none.
func TestFullViewNeverDropsActivePeers(t *testing.T) {
	g, v := newNetwork(), New(pki.ID{1})
	large, small, branch := identity(1), identity(2), identity(3)
	ofLarge, ofSmall := g.admit(g.root, g.chain, large.Key(), pki.Server), g.admit(g.root, g.chain, small.Key(), pki.Server)
	ofSubBranch := g.admit(large, ofLarge, branch.Key(), pki.Server)

	// The large branch fills the view. All its entries but entry 0 are active.
	for i := range MaxServers {
		chain := ofLarge
		if i < 8 {
			chain = ofSubBranch // the largest sub-branch of the large branch
		}
		put(t, v, start, fakeRecord(i, chain, start)).Active = i > 0
	}
	if _, dropped := v.Put(start, fakeRecord(1000, ofSmall, start)); dropped != fakeRecord(0, ofSubBranch, start).ID {
		t.Errorf("Put dropped %v, want the only inactive entry, in the sub-branch", dropped)
	}

	// Now the large branch has no inactive entry.
	newcomer := fakeRecord(1001, ofSmall, start)
	if verdict := v.Judge(start, newcomer); verdict != Full {
		t.Errorf("with all entries of the branch active: Judge = %s, want Full", verdict)
	}

	// An inactive entry is also found outside the sub-branch.
	inactive := v.Get(fakeRecord(100, ofLarge, start).ID)
	inactive.Active = false
	if _, dropped := v.Put(start, newcomer); dropped != inactive.ID {
		t.Errorf("Put dropped %v, want the only inactive entry %v", dropped, inactive.ID)
	}
}
