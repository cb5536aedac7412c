package records

import (
	"maps"
	"time"

	"github.com/g2g-net/g2g/pki"
)

const (
	nominationKeptFor = 24 * time.Hour // after a nomination expires
	clockTrust        = time.Hour      // how long after a start or a clock change nothing is dropped
)

// A clock detects changes of the wall clock, so that a wrong time does not drop valid records for
// good.
type clock struct {
	wall              time.Time     // the wall clock at the last reading
	uptime, changedAt time.Duration // monotonic time since the start, at the last reading and the last change
}

// steady records a reading of the wall clock and of the monotonic time since the start. It reports
// whether the two have advanced together, within pki.Tolerance per reading, for at least clockTrust.
func (c *clock) steady(wall time.Time, uptime time.Duration) bool {
	jump := wall.Sub(c.wall) - (uptime - c.uptime)
	if !c.wall.IsZero() && jump.Abs() > pki.Tolerance {
		c.changedAt = uptime
	}
	c.wall, c.uptime = wall, uptime
	return uptime-c.changedAt >= clockTrust
}

// outdatedNomination reports whether a nomination's expiry is more than nominationKeptFor ago, so that no member needs it.
func outdatedNomination(notAfter int64, now time.Time) bool {
	return now.Add(-nominationKeptFor).Unix() > notAfter
}

// Forget drops nominations that expired long ago, with their claims. It is called about once a minute.
func (t *NominationTable) Forget(now time.Time) {
	// This need not wait for a steady clock, because a refusal that is dropped early costs only one transfer.
	t.forgetRefusals(now)

	// Round(0) strips the monotonic reading, which leaves the wall clock.
	if !t.clock.steady(now.Round(0), now.Sub(t.began)) {
		return
	}
	kept := make([]SignedNomination, 0, len(t.entries))
	keptIDs := make([]pki.TokenID, 0, len(t.ids))
	for i, n := range t.entries {
		if outdatedNomination(n.NotAfter, now) {
			t.changes.drop = append(t.changes.drop, t.ids[i])
		} else {
			kept = append(kept, n)
			keptIDs = append(keptIDs, t.ids[i])
		}
	}
	if len(kept) < len(t.entries) {
		t.entries, t.ids = kept, keptIDs
		t.rehash()
		t.dropClaims()
	}
}

// dropClaims forgets the claims on tokens whose nominations are gone.
func (t *NominationTable) dropClaims() {
	maps.DeleteFunc(t.claims, func(k claimKey, _ ClaimRecord) bool {
		_, ok := t.find(k.token)
		return !ok
	})
}
