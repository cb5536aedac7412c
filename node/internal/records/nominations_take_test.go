package records

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// An attacker copies the token key of another member's nomination into its own, with the highest possible version, and
// delivers that first. Both are stored under different IDs, and the token resolves to its real issuer's.
func TestCopiedTokenKeyDoesNotHijackToken(t *testing.T) {
	w, members := newWorld(t, "acceptor", "maker", "mallory")
	acceptor, issuer, mallory := members[0], members[1], members[2]
	token, honest := w.newNomination(issuer.who)
	copied := honest.Nomination
	copied.Nominator, copied.Version = mallory.who.Key(), 1<<64-1
	if acceptor.Take(w.now, []SignedNomination{{copied, testutil.Must(copied.Sign(mallory.who))}}) != 1 {
		t.Fatal("test setup: the attacker's nomination was not accepted")
	}
	if n, ok := acceptor.Nomination(token.ID()); ok {
		t.Errorf("before the honest nomination arrived, the token resolved to that of %s", n.Nominator.ID().Short())
	}
	if acceptor.Take(w.now, []SignedNomination{honest}) != 1 {
		t.Error("the honest nomination is not kept")
	}
	if n, ok := acceptor.Nomination(token.ID()); !ok || n.Nominator != issuer.who.Key() {
		t.Errorf("the token resolves to the nomination of %s, want its issuer's", n.Nominator.ID().Short())
	}
	if versions := acceptor.Versions(); len(versions) != 2 || versions[0].Token == versions[1].Token {
		t.Errorf("Versions = %v, want two different token IDs", versions)
	}
}

// An attacker searches for a token key whose 8-byte ID collides with another member's token. Its nomination must not replace
// the original.
func TestCollidingTokenIDDoesNotReplaceNomination(t *testing.T) {
	w, members := newWorld(t, "a", "b", "mallory")
	a := members[0]
	_, honest := w.newNomination(members[1].who)
	_, forged := w.newNomination(members[2].who)
	forged.Version = 2
	a.Take(w.now, []SignedNomination{honest})
	a.ids[0] = forged.TokenID() // simulate the collision
	if a.Take(w.now, []SignedNomination{forged}) != 0 || a.Nominations()[0].Nominator != honest.Nominator {
		t.Error("a nomination with a colliding ID was accepted or replaced the original")
	}
}

// Nominations signed by a non-member, or by a member that may not nominate, are not stored.
func TestUnauthorizedNominationsAreRefused(t *testing.T) {
	w, members := newWorld(t, "a", "b")
	barred := members[1].admits("barred", pki.Nomination{Mode: pki.Server}) // without MayNominate
	for signer, want := range map[*pki.Identity]int{members[1].who: 1, barred.who: 0, testutil.Identity("stranger"): 0} {
		_, n := w.newNomination(signer)
		if got := members[0].Take(w.now, []SignedNomination{n}); got != want {
			t.Errorf("nomination by %s: Take = %d, want %d", n.Nominator.ID().Short(), got, want)
		}
	}
}

// Take refuses a version that is not newer, and nominations that expired long ago or start too far in the future.
func TestOldNominationsAreNotTaken(t *testing.T) {
	w, members := newWorld(t, "a", "b")
	a, b := members[0], members[1]
	_, older := w.newNomination(b.who)
	newest := older
	newest.Version = 2
	a.Take(w.now, []SignedNomination{newest})
	// validBetween returns a new nomination whose validity period is given relative to now.
	validBetween := func(begins, ends time.Duration) SignedNomination {
		_, n := w.newNomination(b.who)
		n.NotBefore, n.NotAfter = w.now.Add(begins).Unix(), w.now.Add(ends).Unix()
		return n
	}
	day := 24 * time.Hour
	for _, c := range []struct {
		name string
		n    SignedNomination
		want int
	}{
		{"that ended an hour ago", validBetween(-2*time.Hour, -time.Hour), 1},
		{"that ended two days ago", validBetween(-3*day, -2*day), 0},
		{"that begins in two months", validBetween(60*day, 61*day), 0},
		{"that is older than the one held", older, 0},
		{"that is held", newest, 0},
	} {
		if got := a.Take(w.now, []SignedNomination{c.n}); got != c.want {
			t.Errorf("a nomination %s: %d taken, want %d", c.name, got, c.want)
		}
	}
}

// A node that was restored from a backup learns the current state of its own tokens from other members.
func TestRestoredNodeTakesItsOwnNewerNominations(t *testing.T) {
	w, members := newWorld(t, "a", "b")
	a, b := members[0], members[1]
	token := a.nominate(singleUse)
	backup := a.Nominations()
	if _, _, err := a.Admit(w.now, w.claim(token, "x", pki.Server)); err != nil {
		t.Fatal(err)
	}
	b.Take(w.now, a.Nominations())

	// The backup predates x's use of the token, which a then learns from b.
	a.restart(backup, nil)
	a.Take(w.now, b.Newer(a.Versions()))
	if _, _, err := a.Admit(w.now, w.claim(token, "y", pki.Server)); err == nil {
		t.Error("a single-use token admitted a second joiner")
	}
}

// An attacker fills all the capacity for other members' nominations. An honest member's nominations still get in and stay,
// by displacing the attacker's in memory and on disk. Nominations of unknown members are displaced first.
func TestFloodDoesNotCrowdOutHonestNominations(t *testing.T) {
	w, members := newWorld(t, "a", "honest", "mallory", "gone")
	a, honest, mallory, gone := members[0], members[1], members[2], members[3]
	if n := a.Take(w.now, w.nominationsBy(mallory, MaxNominationsOfOne)); n != MaxNominations-MaxNominationsOfOne {
		t.Fatalf("Take accepted %d of the flood, want %d", n, MaxNominations-MaxNominationsOfOne)
	}
	a.Changes() // discard the changes of the flood
	for range 3 {
		_, n := w.newNomination(honest.who)
		if a.Take(w.now, []SignedNomination{n}) != 1 {
			t.Fatal("an honest nomination was refused")
		}
		if put, drop, _ := a.Changes(); len(put) != 1 || len(drop) != 1 || drop[0] == n.TokenID() {
			t.Errorf("got %d to save and %d to drop, want the honest one saved and another dropped", len(put), len(drop))
		}
	}
	if n := a.Take(w.now, w.nominationsBy(mallory, MaxNominationsOfOne)); n > 0 {
		t.Errorf("Take accepted %d of a second flood, want 0", n)
	}
	if n, total := a.count(honest.who.Key()), len(a.Nominations()); n != 3 || total != MaxNominations-MaxNominationsOfOne {
		t.Errorf("%d of %d stored nominations are honest, want 3 in a full table", n, total)
	}

	// One nomination is stored whose nominator then becomes unknown. The next honest one displaces it.
	_, orphaned := w.newNomination(gone.who)
	a.Take(w.now, []SignedNomination{orphaned})
	delete(w.chains, gone.who.ID())
	_, n := w.newNomination(honest.who)
	a.Changes()
	a.Take(w.now, []SignedNomination{n})
	if _, drop, _ := a.Changes(); !slices.Equal(drop, []pki.TokenID{orphaned.TokenID()}) {
		t.Errorf("dropped %v, want the unknown member's nomination", drop)
	}
}

// A nomination that is displaced and accepted again before the next save must be saved, not dropped.
func TestDisplacedAndReacceptedNominationIsSaved(t *testing.T) {
	w, members := newWorld(t, "a", "b", "c", "away")
	a, away := members[0], members[3]
	// Fill the capacity for other members. One of the nominations is away's.
	a.Take(w.now, w.nominationsBy(members[1], MaxNominationsOfOne-1))
	_, displaced := w.newNomination(away.who)
	a.Take(w.now, []SignedNomination{displaced})
	a.Changes() // the last save

	// While away is unknown, its nomination is the first to be displaced.
	delete(w.chains, away.who.ID())
	a.Take(w.now, w.nominationsBy(members[2], 1))
	if _, ok := a.Nomination(displaced.TokenID()); ok {
		t.Fatal("test setup: the nomination was not displaced")
	}

	// away is known again, and its nomination returns.
	w.chains[away.who.ID()] = away.chain
	a.Take(w.now, []SignedNomination{displaced})
	put, drop, _ := a.Changes()
	if !slices.ContainsFunc(put, func(n SignedNomination) bool { return n.TokenID() == displaced.TokenID() }) || len(drop) != 1 || drop[0] == displaced.TokenID() {
		t.Errorf("got %d to save and dropped %v, want the returned one saved and another dropped", len(put), drop)
	}
}

// If every member of a full view floods the table, each keeps a fair share.
func TestNominationsOfAFullView(t *testing.T) {
	testenv.Long(t)
	w, members := newWorld(t, "a", "b")
	a := members[0]
	_, template := w.newNomination(members[1].who)
	// Make a full view of members known. They borrow b's chain, which may nominate.
	for i := range view.MaxServers - 1 {
		w.chains[testutil.Identity(fmt.Sprint("member ", i)).ID()] = members[1].chain
	}
	capacity := MaxNominations - MaxNominationsOfOne
	nominators := []pki.Key{members[1].who.Key()}
	for i := range view.MaxServers - 1 {
		nominators = append(nominators, testutil.Identity(fmt.Sprint("member ", i)).Key())
	}
	for _, key := range nominators {
		// Each member sends twice its fair share. Take checks no signatures, so copies of one nomination will do.
		list := slices.Repeat([]SignedNomination{template}, capacity/(view.MaxServers/2))
		for i := range list {
			list[i].Nominator, list[i].TokenKey = key, pki.Key{byte(i)}
		}
		a.Take(w.now, list)
	}
	if n := len(a.Nominations()); n != capacity {
		t.Fatalf("%d nominations are stored, want %d", n, capacity)
	}
	for _, key := range nominators {
		if n := a.count(key); n < capacity/view.MaxServers-1 {
			t.Errorf("%d nominations of one member are stored, want at least %d", n, capacity/view.MaxServers-1)
		}
	}
}

// A node's own nominations have reserved capacity. They and those of other members never displace each other.
func TestOwnNominationsHaveReservedCapacity(t *testing.T) {
	testenv.Long(t)
	w, members := newWorld(t, "a", "b", "c", "late")
	a := members[0]
	taken := 0
	// Two floods fill only the capacity for other members.
	for _, by := range members[1:3] {
		taken += a.Take(w.now, w.nominationsBy(by, MaxNominationsOfOne))
	}
	if n := len(a.Nominations()); n != MaxNominations-MaxNominationsOfOne || taken < n {
		t.Errorf("%d nominations of others are stored after %d were accepted, want %d", n, taken, MaxNominations-MaxNominationsOfOne)
	}

	// The node can still issue its full quota, but no more.
	for range MaxNominationsOfOne {
		a.nominate(singleUse)
	}
	if _, _, err := a.Nominate(w.now, singleUse); err == nil || err.Error() != "too many tokens: this node already tracks 2048; wait for some to expire" {
		t.Errorf("Nominate beyond the limit: got %v, want too many tokens", err)
	}

	// Another member's nomination gets into the full table without displacing one of the node's own.
	if a.Take(w.now, w.nominationsBy(members[3], 1)) != 1 || a.count(a.who.Key()) != MaxNominationsOfOne || len(a.Nominations()) != MaxNominations {
		t.Errorf("%d of %d nominations are the node's own, want MaxOfOne of MaxNominations, including the new one",
			a.count(a.who.Key()), len(a.Nominations()))
	}
}
