package records

import (
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// RevokeOutstanding revokes every token of this node that has uses left, and returns the new
// records. It is for a table restored from a backup, which may lack later uses and revocations. It
// first stores the nominations in newer, which come from the state that the backup replaces.
func (t *NominationTable) RevokeOutstanding(now time.Time, newer []SignedNomination) ([]pki.Nomination, error) {
	t.entries = slices.Clone(t.entries) // a snapshot may hold the old slice
	for _, n := range newer {
		if victim, ok := t.decide(now, n.Nomination); ok {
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

// revokeIfLost returns the record to store for a new nomination from a peer: n itself, or its
// revocation if n is a token of this node that has uses left. A node saves its tokens before it
// reveals them. A peer can therefore have newer information about one only if this node has lost
// state, through a restore or with its state file, and may not know all uses of the token.
func (t *NominationTable) revokeIfLost(now time.Time, n SignedNomination) (SignedNomination, error) {
	if !t.outstanding(now, n.Nomination) {
		return n, nil
	}
	revoked := finalRevocation(now, n.Nomination)
	signed, err := revoked.Sign(t.cfg.Identity)
	return SignedNomination{revoked, signed}, err
}

// outstanding reports whether n is a token of this node that has uses left.
func (t *NominationTable) outstanding(now time.Time, n pki.Nomination) bool {
	return t.own(n) && n.RevokedAt == 0 && n.Used < n.Uses && !outdatedNomination(n.NotAfter, now)
}

// finalRevocation revokes n with a version above any that peers may hold. They may hold one more
// version for each remaining use, and the highest version wins.
func finalRevocation(now time.Time, n pki.Nomination) pki.Nomination {
	n.Version += uint64(n.Uses - n.Used)
	return n.Revoked(now)
}
