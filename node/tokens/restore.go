package tokens

import (
	"fmt"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// RevokeOutstanding revokes every token of this node that has uses left, and returns the new
// records. It is for a table from a backup, which may lack later uses and revocations.
func (t *Table) RevokeOutstanding(now time.Time) ([]pki.Nomination, error) {
	var revoked []pki.Nomination
	for _, held := range t.Nominations() {
		n := held.Nomination
		if !t.own(n) || n.RevokedAt != 0 || n.Used == n.Uses || outdated(n, now) {
			continue
		}
		// Peers may hold one more version for each remaining use, and the highest version wins.
		n.Version += uint64(n.Uses - n.Used)
		n = n.Revoked(now)
		if err := t.renew(n); err != nil {
			return nil, fmt.Errorf("revoke token %s: %w", n.TokenID(), err)
		}
		revoked = append(revoked, n)
	}
	return revoked, nil
}
