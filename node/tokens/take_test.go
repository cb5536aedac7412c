package tokens

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// The attack: a member that sees another's nomination first somewhere publishes one of its own with the same token key, as the
// highest version there can be, before the honest one comes there. Both are kept, each under its own ID; the token finds its maker's.
func TestNobodyTakesTheNameOfAnothersToken(t *testing.T) {
	w, members := newWorld(t, "acceptor", "maker", "mallory")
	acceptor, maker, mallory := members[0], members[1], members[2]
	token, honest := w.makes(maker.who)
	squat := honest.Nomination
	squat.Nominator, squat.Version = mallory.who.Key(), 1<<64-1
	if acceptor.Take(w.now, []Sealed{{squat, testutil.Must(squat.Seal(mallory.who))}}) != 1 {
		t.Fatal("the attack is no attack: a member that may nominate is not heard")
	}
	if n, ok := acceptor.Nomination(token.ID()); ok {
		t.Errorf("before the honest nomination comes the token has that of %s", n.Nominator.ID().Short())
	}
	if acceptor.Take(w.now, []Sealed{honest}) != 1 {
		t.Error("the honest nomination is not kept")
	}
	if n, ok := acceptor.Nomination(token.ID()); !ok || n.Nominator != maker.who.Key() {
		t.Errorf("the token has the nomination of %s", n.Nominator.ID().Short())
	}
	if versions := acceptor.Versions(); len(versions) != 2 || versions[0].Token == versions[1].Token {
		t.Errorf("it tells of %v", versions)
	}
}

// The attack: a member tries token keys until its nomination has the 8 bytes of another's token ID. It does not take that one's place.
func TestSameTokenIDTakesNoPlace(t *testing.T) {
	w, members := newWorld(t, "a", "b", "mallory")
	a := members[0]
	_, honest := w.makes(members[1].who)
	_, forged := w.makes(members[2].who)
	forged.Version = 2
	a.Take(w.now, []Sealed{honest})
	a.ids[0] = forged.TokenID() // as if they were the same
	if a.Take(w.now, []Sealed{forged}) != 0 || a.Nominations()[0].Nominator != honest.Nominator {
		t.Error("it does")
	}
}

// A member whose own admission does not let it nominate, and a stranger, can seal what they like: no member keeps it or passes it on.
func TestNominationsOfWhomMayNot(t *testing.T) {
	w, members := newWorld(t, "a", "b")
	barred := members[1].admits("barred", pki.Nomination{Mode: pki.Server})
	for by, want := range map[*pki.Identity]int{members[1].who: 1, barred.who: 0, testutil.Identity("stranger"): 0} {
		_, n := w.makes(by)
		if got := members[0].Take(w.now, []Sealed{n}); got != want {
			t.Errorf("of a nomination by %s %d are taken", n.Nominator.ID().Short(), got)
		}
	}
}

// An older version than the one held is not taken, nor what ended long ago or begins later than any token can.
func TestOldNominationsAreNotTaken(t *testing.T) {
	w, members := newWorld(t, "a", "b")
	a, b := members[0], members[1]
	_, older := w.makes(b.who)
	newest := older
	newest.Version = 2
	a.Take(w.now, []Sealed{newest})
	at := func(begins, ends time.Duration) Sealed {
		_, n := w.makes(b.who)
		n.NotBefore, n.NotAfter = w.now.Add(begins).Unix(), w.now.Add(ends).Unix()
		return n
	}
	day := 24 * time.Hour
	for _, c := range []struct {
		name string
		n    Sealed
		want int
	}{
		{"that ended an hour ago", at(-2*time.Hour, -time.Hour), 1},
		{"that ended two days ago", at(-3*day, -2*day), 0},
		{"that begins in two months", at(60*day, 61*day), 0},
		{"that is older than the one held", older, 0},
		{"that is held", newest, 0},
	} {
		if got := a.Take(w.now, []Sealed{c.n}); got != c.want {
			t.Errorf("a nomination %s: %d taken, want %d", c.name, got, c.want)
		}
	}
}

// A node whose folder is a restored backup learns from others what became of its own tokens.
func TestRestoredNodeTakesItsOwnNewerNominations(t *testing.T) {
	w, members := newWorld(t, "a", "b")
	a, b := members[0], members[1]
	token := a.nominate(once)
	backup := a.Nominations()
	if _, _, err := a.Admit(w.now, w.claim(token, "x", pki.Server)); err != nil {
		t.Fatal(err)
	}
	b.Take(w.now, a.Nominations())
	a.start(backup, nil)
	a.Take(w.now, b.Newer(a.Versions()))
	if _, _, err := a.Admit(w.now, w.claim(token, "y", pki.Server)); err == nil {
		t.Error("a token for one joiner admits two")
	}
}

// The attack: a member makes as many nominations as it may, which is as many as there is room for those of others. A member with
// few finds place all the same, and keeps it: the flood's own make room, in memory and on disk. Those of whom nobody knows any
// more go before.
func TestFloodOfNominationsLeavesRoom(t *testing.T) {
	w, members := newWorld(t, "a", "honest", "mallory", "gone")
	a, honest, mallory, gone := members[0], members[1], members[2], members[3]
	if n := a.Take(w.now, w.many(mallory, MaxOfOne)); n != MaxNominations-MaxOfOne {
		t.Fatalf("%d of the flood are taken", n)
	}
	a.Changes()
	for range 3 {
		_, n := w.makes(honest.who)
		if a.Take(w.now, []Sealed{n}) != 1 {
			t.Fatal("there is no room for an honest nomination")
		}
		if put, drop, _ := a.Changes(); len(put) != 1 || len(drop) != 1 || drop[0] == n.TokenID() {
			t.Errorf("saved %d, dropped %d", len(put), len(drop))
		}
	}
	if n := a.Take(w.now, w.many(mallory, MaxOfOne)); n > 0 {
		t.Errorf("%d of a second flood are taken", n)
	}
	if n, all := a.count(honest.who.Key()), len(a.Nominations()); n != 3 || all != MaxNominations-MaxOfOne {
		t.Errorf("%d honest ones are left of %d", n, all)
	}
	_, last := w.makes(gone.who)
	a.Take(w.now, []Sealed{last})
	delete(w.chains, gone.who.ID())
	_, n := w.makes(honest.who)
	a.Changes()
	a.Take(w.now, []Sealed{n})
	if _, drop, _ := a.Changes(); !slices.Equal(drop, []pki.TokenID{last.TokenID()}) {
		t.Errorf("what makes room is %v", drop)
	}
}

// What made room and came back before anything was saved is to be saved, not dropped.
func TestWhatComesBackIsNotDropped(t *testing.T) {
	w, members := newWorld(t, "a", "b", "c", "away")
	a, away := members[0], members[3]
	a.Take(w.now, w.many(members[1], MaxOfOne-1))
	_, first := w.makes(away.who)
	a.Take(w.now, []Sealed{first})
	a.Changes()
	delete(w.chains, away.who.ID())
	a.Take(w.now, w.many(members[2], 1))
	if _, ok := a.Nomination(first.TokenID()); ok {
		t.Fatal("it did not make room")
	}
	w.chains[away.who.ID()] = away.chain
	a.Take(w.now, []Sealed{first})
	put, drop, _ := a.Changes()
	if !slices.ContainsFunc(put, func(n Sealed) bool { return n.TokenID() == first.TokenID() }) || len(drop) != 1 || drop[0] == first.TokenID() {
		t.Errorf("%d are saved, and dropped %v", len(put), drop)
	}
}

// A flood of as many members as a view holds leaves each of them some.
func TestNominationsOfAFullView(t *testing.T) {
	testenv.Long(t)
	w, members := newWorld(t, "a", "b")
	a := members[0]
	_, template := w.makes(members[1].who)
	for i := range view.MaxServers - 1 {
		w.chains[testutil.Identity(fmt.Sprint("member ", i)).ID()] = members[1].chain
	}
	room := MaxNominations - MaxOfOne
	all := []pki.Key{members[1].who.Key()}
	for i := range view.MaxServers - 1 {
		all = append(all, testutil.Identity(fmt.Sprint("member ", i)).Key())
	}
	for _, key := range all {
		list := slices.Repeat([]Sealed{template}, room/(view.MaxServers/2))
		for i := range list {
			list[i].Nominator, list[i].TokenKey = key, pki.Key{byte(i)}
		}
		a.Take(w.now, list)
	}
	if n := len(a.Nominations()); n != room {
		t.Fatalf("%d are kept", n)
	}
	for _, key := range all {
		if n := a.count(key); n < room/view.MaxServers-1 {
			t.Errorf("%d of one member are kept", n)
		}
	}
}

// However many nominations others make, a node can make its own, as many as any member, and neither push out the other's.
func TestOthersLeaveRoomForOwnNominations(t *testing.T) {
	testenv.Long(t)
	w, members := newWorld(t, "a", "b", "c", "late")
	a, taken := members[0], 0
	for _, by := range members[1:3] {
		taken += a.Take(w.now, w.many(by, MaxOfOne))
	}
	if n := len(a.Nominations()); n != MaxNominations-MaxOfOne || taken < n {
		t.Errorf("%d nominations of others are kept, %d were taken", n, taken)
	}
	for range MaxOfOne {
		a.nominate(once)
	}
	if _, _, err := a.Nominate(w.now, once); err == nil || err.Error() != "too many tokens: this node already tracks 2048; wait for some to expire" {
		t.Errorf("one more of its own: %v", err)
	}
	if a.Take(w.now, w.many(members[3], 1)) != 1 || a.count(a.who.Key()) != MaxOfOne || len(a.Nominations()) != MaxNominations {
		t.Errorf("%d of its own are left of %d", a.count(a.who.Key()), len(a.Nominations()))
	}
}
