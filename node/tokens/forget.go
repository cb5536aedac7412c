package tokens

import (
	"maps"
	"time"

	"github.com/g2g-net/g2g/pki"
)

const (
	keptFor    = 24 * time.Hour // after a nomination expires
	clockTrust = time.Hour      // how long after a start or a clock change nothing is dropped
)

// A clock detects changes of the wall clock, so that a wrong time does not drop valid records for
// good.
type clock struct {
	wall     time.Time     // when it was last read
	ran, set time.Duration // monotonic time since the start, at the last reading and the last change
}

// steady reports whether the wall clock has matched the monotonic clock for clockTrust.
func (c *clock) steady(wall time.Time, ran time.Duration) bool {
	if off := wall.Sub(c.wall) - (ran - c.ran); !c.wall.IsZero() && off.Abs() > pki.Tolerance {
		c.set = ran
	}
	c.wall, c.ran = wall, ran
	return ran-c.set >= clockTrust
}

// outdated reports whether no member needs the nomination anymore.
func outdated(n pki.Nomination, now time.Time) bool {
	return now.Add(-keptFor).Unix() > n.NotAfter
}

// Forget drops nominations that expired long ago, with their claims. It is called about once a minute.
func (t *Table) Forget(now time.Time) {
	if !t.clock.steady(now.Round(0), now.Sub(t.began)) {
		return
	}
	kept, ids := make([]Sealed, 0, len(t.entries)), make([]pki.TokenID, 0, len(t.ids))
	for i, n := range t.entries {
		if outdated(n.Nomination, now) {
			t.changes.drop = append(t.changes.drop, t.ids[i])
		} else {
			kept, ids = append(kept, n), append(ids, t.ids[i])
		}
	}
	if len(kept) < len(t.entries) {
		t.entries, t.ids = kept, ids
		t.rehash()
		t.dropClaims()
	}
}

// dropClaims forgets the claims on tokens whose nominations are gone.
func (t *Table) dropClaims() {
	maps.DeleteFunc(t.claims, func(k claimKey, _ ClaimRecord) bool {
		_, ok := t.find(k.token)
		return !ok
	})
}
