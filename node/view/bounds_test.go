package view

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/testenv"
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
	if servers > MaxServers || clients > MaxClients || fallen > MaxFallen || len(v.tombstones) > MaxTombstones || len(v.shortLived)+len(v.longLived) != len(v.tombstones) || len(v.longLived) > maxLongLived {
		t.Fatalf("a limit or invariant is broken: %d servers, %d clients, %d dead or left, %d tombstones, %d queued tombstones",
			servers, clients, fallen, len(v.tombstones), len(v.shortLived)+len(v.longLived))
	}
	for _, id := range slices.Concat(v.shortLived, v.longLived) {
		if _, ok := v.tombstones[id]; !ok {
			t.Fatal("a tombstone queue lists an ID that has no tombstone")
		}
	}
	if digest, held, _ := v.Digest(0, &Contact{}, 0, MaxDigest, nil, nil); len(digest) > MaxDigest || len(digest) != len(held) {
		t.Fatalf("the digest has %d versions and %d entries, want equal numbers of at most MaxDigest", len(digest), len(held))
	}
}

// chains returns the chains of n members admitted by one nominator.
func (g testNetwork) chains(by *pki.Identity, chain pki.Chain, first, n int, mode pki.Mode) []pki.Chain {
	out := make([]pki.Chain, n)
	for i := range out {
		out[i] = g.admit(by, chain, pki.Key(invented(first+i, chain, start).ID), mode)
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
		c := invented(i, servers[i%len(servers)], now)
		switch i % 16 {
		case 0:
			c = invented(i, clients[i/16%len(clients)], now)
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
		if i%500 == 0 {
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
	for wave := range 2 {
		for i := range MaxServers {
			e := put(t, v, now, invented(wave*MaxServers+i, chains[wave*MaxServers+i], now))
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
	for i := range MaxServers {
		c := *invented(i, chains[i], now)
		if e := v.Get(c.ID); e.State == Dead {
			v.Revive(now, c.ID)
		} else if c.Sequence = 2; v.Judge(now, &c) == Newer {
			v.Put(now, &c)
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
	servers, clients := g.chains(g.root, g.chain, 0, count, pki.Server), g.chains(g.root, g.chain, 0, count, pki.Client)
	for what, sequence := range map[string]uint64{"newer": 2, "conflicting": 1} {
		v := New(pki.ID{})
		for i := range count { // the last 40 are in client mode or have left
			c := invented(i, servers[i], start)
			if i >= MaxServers && i%2 == 0 {
				c = invented(i, clients[i], start)
			}
			c.Left = i >= MaxServers && i%2 == 1
			if e := put(t, v, start, c); !c.Left {
				v.setState(e, Alive)
			}
		}
		checkBounds(t, v)
		for i := MaxServers; i < count; i++ {
			c := *invented(i, servers[i], start)
			c.Sequence, c.Sealed.Payload = sequence, []byte{0}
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
		for i := range count { // now switch from server to client mode
			c := *invented(i, clients[i], start)
			c.Sequence, c.Sealed.Payload = sequence+1, []byte{1}
			if v.Judge(start, &c) == Newer {
				v.Put(start, &c)
			}
			checkBounds(t, v)
		}
	}
}

// An attacker has thousands of members join and leave, to push out the tombstone of a long-lived peer and then replay an old
// record of it. The tombstone survives, unless the attacker's members are long-lived too.
func TestChurnDoesNotDisplaceLongLivedTombstone(t *testing.T) {
	g := newNetwork()
	honest := g.writer(1, pki.Server)
	v := New(pki.ID{})
	e := put(t, v, start, honest.contact(5))
	v.setState(e, Alive)
	e.Seen = start.Add(longLivedAfter)
	v.Drop(e.ID)
	chains := g.chains(g.root, g.chain, 0, 100, pki.Server)
	churn := func(from, to int, life time.Duration) {
		for i := from; i < to; i++ {
			e := put(t, v, start, invented(i, chains[i%len(chains)], start))
			e.Seen = start.Add(life)
			v.Drop(e.ID)
		}
		checkBounds(t, v)
	}
	churn(0, 3*MaxTombstones, longLivedAfter-1)
	if n := len(v.tombstones); n != MaxTombstones {
		t.Errorf("got %d tombstones, want %d", n, MaxTombstones)
	}
	if verdict := v.Judge(start, honest.contact(4)); verdict != Old {
		t.Errorf("old record of the long-lived peer after short-lived churn: Judge = %s, want Old", verdict)
	}
	churn(0, 1, 0) // one of them joins again
	churn(3*MaxTombstones, 3*MaxTombstones+maxLongLived, longLivedAfter)
	if verdict := v.Judge(start, honest.contact(4)); verdict != Newer {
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
			e := put(t, v, start, invented(i, chain, start))
			e.heartbeats.heard = i > 0
			v.setState(e, min(State(i), Alive))
		}
		descendants := shape()
		for i := range 5000 {
			now := start.Add(time.Duration(i) * time.Millisecond)
			c := invented(10_000+i, descendants[i%len(descendants)], now)
			if v.Judge(now, c) == Newer {
				e, _ := v.Put(now, c)
				v.setState(e, State(i%3))
			}
		}
		checkBounds(t, v)
		for i := range 100 {
			if v.Get(invented(i, g.chain, start).ID) == nil {
				t.Errorf("%s: honest member %d was crowded out", name, i)
			}
		}
		_, dropped := v.Put(start, invented(100, honest[100], start))
		if e := v.Get(invented(100, g.chain, start).ID); e == nil || dropped.IsZero() {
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
	for i := range MaxServers {
		chain := ofA[i%200]
		if i >= 130 {
			chain = ofB[i-130]
		}
		e := put(t, v, start.Add(time.Duration(i)*time.Second), invented(i, chain, start))
		v.setState(e, Alive)
	}
	id := func(i int) pki.ID { return invented(i, chainA, start).ID }
	for _, i := range []int{50, 60, 200} {
		v.setState(v.Get(id(i)), Unheard)
	}
	now := start.Add(time.Hour)
	for i, want := range []string{"50", "60"} {
		c := invented(1000+i, ofB[150+i], now)
		if verdict := v.Judge(now, c); verdict != Newer {
			t.Fatalf("newcomer %d: Judge = %s, want Newer", i, verdict)
		}
		_, dropped := v.Put(now, c)
		v.setState(v.Get(c.ID), Alive)
		if got := nameOf(dropped, id, MaxServers); got != want {
			t.Errorf("newcomer %d replaces %s, want %s", i, got, want)
		}
	}
	if got := v.Judge(now, invented(1002, ofB[160], now)); got != Full { // 128 of each
		t.Errorf("with branches of equal size: Judge = %s, want Full", got)
	}
	v.Drop(id(201))
	v.Drop(id(202))
	put(t, v, now, invented(1003, ofA[199], now))
	put(t, v, now, invented(1004, ofA[198], now)) // 130 and 126
	_, dropped := v.Put(now, invented(1005, ofB[161], now))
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
	if _, ok := v.Squeeze(invented(0, g.chain, start)); ok {
		t.Error("Squeeze dropped an entry of an empty view")
	}
	left, right := identity(1), identity(2)
	chains := []pki.Chain{g.admit(g.root, g.chain, left.Key(), pki.Server), g.admit(g.root, g.chain, right.Key(), pki.Server)}
	byBranch := map[pki.ID]int{}
	for i := range MaxServers {
		c := invented(i, chains[i%2], start)
		put(t, v, start, c)
		byBranch[c.ID] = i % 2
	}
	late := invented(MaxServers, chains[0], start)
	if verdict := v.Judge(start, late); verdict != Full {
		t.Fatalf("Judge = %s, want Full", verdict)
	}
	for _, e := range v.Entries() {
		e.Active = true
	}
	if _, ok := v.Squeeze(late); ok {
		t.Error("Squeeze dropped an active peer")
	}
	for _, e := range v.Entries()[1:] {
		e.Active = false
	}
	protected := v.Entries()[0].ID
	dropped, ok := v.Squeeze(late)
	if !ok || dropped == protected || byBranch[dropped] != 0 || v.Get(dropped) != nil {
		t.Errorf("Squeeze dropped an entry of branch %d (ok = %t), want an inactive entry of branch 0", byBranch[dropped], ok)
	}
	put(t, v, start, late)
}

// A full view drops only inactive entries of the largest branch, and refuses the newcomer if there are none.
func TestFullViewNeverDropsActivePeers(t *testing.T) {
	g, v := newNetwork(), New(pki.ID{1})
	large, small, branch := identity(1), identity(2), identity(3)
	ofLarge, ofSmall := g.admit(g.root, g.chain, large.Key(), pki.Server), g.admit(g.root, g.chain, small.Key(), pki.Server)
	ofSubBranch := g.admit(large, ofLarge, branch.Key(), pki.Server)
	for i := range MaxServers {
		chain := ofLarge
		if i < 8 {
			chain = ofSubBranch // the largest sub-branch of the large branch
		}
		put(t, v, start, invented(i, chain, start)).Active = i > 0
	}
	if _, dropped := v.Put(start, invented(1000, ofSmall, start)); dropped != invented(0, ofSubBranch, start).ID {
		t.Errorf("Put dropped %v, want the only inactive entry, in the sub-branch", dropped)
	}
	newcomer := invented(1001, ofSmall, start)
	if verdict := v.Judge(start, newcomer); verdict != Full {
		t.Errorf("with all entries of the branch active: Judge = %s, want Full", verdict)
	}
	last := v.Get(invented(100, ofLarge, start).ID)
	last.Active = false
	if _, dropped := v.Put(start, newcomer); dropped != last.ID {
		t.Errorf("Put dropped %v, want the only inactive entry %v", dropped, last.ID)
	}
}
