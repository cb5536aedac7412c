package records

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// maxRefused limits the remembered refusals, because a peer can sign nominations with any number of invented keys.
const maxRefused = MaxNominations

// A refusal is a version of a nomination that was not stored because this node does not know its nominator. In a
// network larger than the view, peers would otherwise send that version in every pull, to be verified and refused again.
type refusal struct {
	token     pki.TokenID
	version   uint64
	nominator pki.ID
	notAfter  int64
}

// rememberRefusal records a refused nomination if its unknown nominator is the only reason. At the limit, it forgets
// the oldest refusal.
func (t *NominationTable) rememberRefusal(now time.Time, n pki.Nomination) {
	if t.own(n) || t.knows(n.Nominator) || !timely(n, now) {
		return
	}

	id := n.TokenID()
	if i, stored := t.find(id); stored && !supersedes(n, t.entries[i].Nomination) {
		return
	}

	if i := slices.IndexFunc(t.refused, func(r refusal) bool { return r.token == id }); i >= 0 {
		if t.refused[i].version >= n.Version {
			return
		}
		t.refused = slices.Delete(t.refused, i, i+1)
	}
	if len(t.refused) == maxRefused {
		t.refused = slices.Delete(t.refused, 0, 1)
	}
	t.refused = append(t.refused, refusal{token: id, version: n.Version, nominator: n.Nominator.ID(), notAfter: n.NotAfter})
}

// addRefused adds the versions that would be refused again to versions, which must be parallel to t.entries. It lists
// each token once, and prefers recent refusals if a request cannot hold all.
func (t *NominationTable) addRefused(versions []NominationVersion) []NominationVersion {
	for _, r := range slices.Backward(t.refused) {
		if _, known := t.cfg.Member(r.nominator); known {
			continue
		}

		i, stored := t.find(r.token)
		switch {
		case stored: // the nominator has left the view since an earlier version
			versions[i].Version = max(versions[i].Version, r.version)
		case len(versions) < MaxNominations:
			versions = append(versions, NominationVersion{r.token, r.version})
		}
	}
	return versions
}

// forgetRefusals drops the refusals of outdated nominations.
func (t *NominationTable) forgetRefusals(now time.Time) {
	t.refused = slices.DeleteFunc(t.refused, func(r refusal) bool { return outdatedNomination(r.notAfter, now) })
}
