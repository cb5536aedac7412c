package records

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// Nominations and their claims are forgotten a day after they expire, but only once the clock has been steady for an hour.
func TestOldNominationsAreForgotten(t *testing.T) {
	w, members := newWorld(t, "a")
	a := members[0]
	old := a.nominate(singleUse)
	if _, _, err := a.Admit(w.now, w.claim(old, "x", pki.Server)); err != nil {
		t.Fatal(err)
	}

	// The first token lasted an hour, so it expired more than a day ago. The node issues another and restarts.
	w.now = w.now.Add(26 * time.Hour)
	recent := a.nominate(singleUse)
	a.restart(a.Nominations(), a.Claims())
	a.Changes() // discard the pending changes
	// forgetAfter advances the time, calls Forget and returns the tokens that it dropped.
	forgetAfter := func(after time.Duration) (drop []pki.TokenID) {
		w.now = w.now.Add(after)
		a.Forget(w.now)
		_, drop, _ = a.Changes()
		return drop
	}
	// The steps add up to 59 minutes, and the next one completes the hour.
	for _, after := range []time.Duration{0, time.Minute, 58 * time.Minute} {
		if drop := forgetAfter(after); len(drop) > 0 || len(a.Nominations()) != 2 {
			t.Errorf("dropped %v only %s after the start, want nothing dropped in the first hour", drop, w.now.Sub(a.began))
		}
	}
	if drop := forgetAfter(time.Minute); !slices.Equal(drop, []pki.TokenID{old.ID()}) || len(a.Claims()) > 0 {
		t.Errorf("dropped %v with %d claims left, want the old token dropped with its claim", drop, len(a.Claims()))
	}
	if _, ok := a.Nomination(recent.ID()); !ok || len(a.Nominations()) != 1 {
		t.Errorf("%d nominations are left, want only the recent one", len(a.Nominations()))
	}
	hash := a.Hash()
	a.restart(a.Nominations(), nil)
	if a.Hash() != hash {
		t.Error("the hash after Forget differs from that of a table with the same nominations")
	}
}

// The clock is not steady for an hour after wall time jumps relative to the monotonic time.
func TestClockDetectsJumps(t *testing.T) {
	var c clock
	for _, reading := range []struct {
		wall, uptime time.Duration
		steady       bool
	}{
		{0, 0, false},
		{time.Hour, time.Hour, true},
		{49 * time.Hour, time.Hour + time.Minute, false}, // the clock jumped two days ahead, or the host slept that long
		{49*time.Hour + 30*time.Minute, 90 * time.Minute, false},
		{50 * time.Hour, 2*time.Hour + time.Minute, true},
		{3 * time.Hour, 3 * time.Hour, false}, // the clock is corrected
		{4 * time.Hour, 4 * time.Hour, true},
	} {
		if got := c.steady(tokenStart.Add(reading.wall), reading.uptime); got != reading.steady {
			t.Errorf("steady = %t at wall time %s after running %s, want %t", got, reading.wall, reading.uptime, reading.steady)
		}
	}
}

// A node that never runs for an hour never forgets a nomination. In a full table, new nominations therefore displace expired
// ones and their claims, both at the issuer and at other members.
func TestExpiredNominationsAreDisplaced(t *testing.T) {
	w, members := newWorld(t, "a", "b")
	a, b := members[0], members[1]

	// Fill a's quota in both tables with tokens that last a minute. The first has a claim.
	shortLived := TokenRequest{Mode: pki.Server, Life: time.Minute, Uses: 1}
	for range MaxNominationsOfOne {
		a.nominate(shortLived)
	}
	list := a.Nominations()
	b.Take(w.now, list)
	a.restart(list, []ClaimRecord{{Token: list[0].TokenID()}})
	if _, _, err := a.Nominate(w.now, shortLived); err == nil {
		t.Error("a new nomination displaced one that is still valid")
	}

	// Once all have expired, a new nomination displaces one.
	w.now = w.now.Add(2 * time.Minute)
	token := a.nominate(shortLived)
	if _, drop, _ := a.Changes(); !slices.Equal(drop, []pki.TokenID{list[0].TokenID()}) || len(a.Claims()) > 0 {
		t.Errorf("dropped %v with %d claims left, want the first nomination dropped with its claim", drop, len(a.Claims()))
	}
	n, _ := a.Nomination(token.ID())
	if b.Take(w.now, []SignedNomination{{Nomination: n}}) != 1 {
		t.Error("another member with a full table refused the new nomination")
	}
	if b.Take(w.now, list) != 0 {
		t.Error("a displaced nomination was accepted again")
	}
}
