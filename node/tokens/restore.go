package tokens

import (
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// RevokeOutstanding revokes every token of this node that has uses left, and returns the new
// records. It is for a table from a backup, which may lack later uses and revocations. It first
// takes the newer nominations, which are from the state that the backup replaces.
func (t *Table) RevokeOutstanding(now time.Time, newer []Sealed) ([]pki.Nomination, error) {
	t.entries = slices.Clone(t.entries) // a snapshot may hold the old slice
	for _, n := range newer {
		if victim, ok := t.wants(now, n.Nomination); ok {
			t.take(n, victim)
		}
	}
	t.rehash()
	var revoked []pki.Nomination
	for _, held := range t.Nominations() {
		if !t.outstanding(now, held.Nomination) {
			continue
		}
		n := finalRevocation(now, held.Nomination)
		if err := t.renew(n); err != nil {
			return nil, fmt.Errorf("revoke token %s: %w", n.TokenID(), err)
		}
		revoked = append(revoked, n)
	}
	return revoked, nil
}

// revokeIfLost returns the record to keep for a nomination from a peer. A node saves its tokens
// before it reveals them. If it learns of a usable one of its own, it has therefore lost the record
// of that token's uses, through a restore or with its state file, so it revokes the token.
func (t *Table) revokeIfLost(now time.Time, n Sealed) (Sealed, error) {
	if !t.outstanding(now, n.Nomination) {
		return n, nil
	}
	revoked := finalRevocation(now, n.Nomination)
	signed, err := revoked.Seal(t.cfg.Identity)
	return Sealed{revoked, signed}, err
}

// outstanding reports whether n is a token of this node that has uses left.
func (t *Table) outstanding(now time.Time, n pki.Nomination) bool {
	return t.own(n) && n.RevokedAt == 0 && n.Used < n.Uses && !outdated(n, now)
}

// finalRevocation revokes n with a version above any that peers may hold. They may hold one more
// version for each remaining use, and the highest version wins.
func finalRevocation(now time.Time, n pki.Nomination) pki.Nomination {
	n.Version += uint64(n.Uses - n.Used)
	return n.Revoked(now)
}
