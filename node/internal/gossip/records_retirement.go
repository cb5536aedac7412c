package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// This file predicts what applying a retirement would do. The decisions that follow from it are in records_settle.go.

// isNewRetirement reports whether s is a retirement that the table lacks.
func (sr *signedRecords) isNewRetirement(s records.SignedRevocation) bool {
	held, _ := sr.revocations.Held(s.Signer, s.Revocation)
	return s.Out && !s.Node.IsZero() && len(s.Kept) > 0 && held.Version < s.Version
}

// previewRetirement returns the table with list applied, or nil unless list has a new retirement.
func (sr *signedRecords) previewRetirement(now time.Time, list []records.SignedRevocation) *records.RevocationTable {
	if !slices.ContainsFunc(list, sr.isNewRetirement) {
		return nil
	}
	after := records.NewRevocationTable(sr.cfg.Identity.Key(), sr.revocations.All())
	after.Take(now, list)
	return after
}

// knownChains returns this node's chain and those of its admission records.
func (sr *signedRecords) knownChains() []pki.Chain {
	return append(lists.Map(sr.absent.table.All().Records, func(r records.Admission) pki.Chain { return r.Chain }), sr.cfg.Chain)
}

// admits reports whether no record in t revokes c.
func admits(t *records.RevocationTable, c pki.Chain) bool { return !evicts(t.Set(), c) }

// readmits reports whether a retirement in list may readmit a member. Either it is meant to, or some
// of its records are missing.
func (sr *signedRecords) readmits(now time.Time, list []records.SignedRevocation) bool {
	after := sr.previewRetirement(now, list)
	if after == nil {
		return false
	}
	known := map[pki.ID]bool{}
	for _, c := range sr.knownChains() {
		if admits(after, c) && !admits(sr.revocations, c) {
			return true
		}
		known[c.Subject().ID()] = true
	}
	return slices.ContainsFunc(sr.revocations.All(), func(s records.SignedRevocation) bool { return s.Out && !known[s.Node] && sr.voids(after, s) })
}

// voids reports whether an eviction loses its effect in the table after, and no ancestor of its signer has
// replaced it. This is all that a node can know about a token, or a member whose chain it does not know.
func (sr *signedRecords) voids(after *records.RevocationTable, s records.SignedRevocation) bool {
	if admits(after, s.Chain) {
		return false
	}
	losesEffect := admits(sr.revocations, s.Chain) // its signer is a member now, but not afterward
	signer := pki.Revocation{Node: s.Signer.ID()}
	for _, link := range s.Chain.Links() {
		if replacement, _ := after.Held(link.Nominator, s.Revocation); replaces(replacement, s.Revocation) {
			return false
		}
		// If the signer was already evicted, that has covered its descendants until a record keeps some.
		old, _ := sr.revocations.Held(link.Nominator, signer)
		latest, _ := after.Held(link.Nominator, signer)
		if latest.Version > old.Version && len(latest.Kept) > 0 {
			losesEffect = true
		}
	}
	return losesEffect
}

// replaces reports whether a higher signer's record makes an eviction of the same subject unnecessary. One that merely
// keeps further members does not, unless it is a copy, which has the date of its original.
func replaces(higher, eviction pki.Revocation) bool {
	keepsMore := higher.Confined && slices.ContainsFunc(higher.Kept[higher.Vouched:], func(pin pki.ChainPin) bool {
		return !slices.Contains(eviction.Kept, pin)
	})
	return higher.Out && (!keepsMore || higher.Version == eviction.Version)
}

// displacesRecordInForce reports whether the table is so full that list would push out a record that has an
// effect. The peer then probably holds a retirement that frees the space.
func (sr *signedRecords) displacesRecordInForce(now time.Time, list []records.SignedRevocation) bool {
	dropped, err := sr.revocations.Displaces(now, list)
	return err != nil && len(dropped) > 0
}

// needsGrants reports whether a retirement in list would change the roles of a member that it keeps, and the
// peer can be asked for the grants that may replace those that it voids.
func (sr *signedRecords) needsGrants(now time.Time, from pki.ID, list []records.SignedRevocation) bool {
	after := sr.previewRetirement(now, list)
	if after == nil || sr.needsOffers(from) {
		return false
	}
	current := sr.grants.Set()
	next := current.With(after.Set())
	return slices.ContainsFunc(sr.knownChains(), func(c pki.Chain) bool { return admits(after, c) && next.Of(c) != current.Of(c) })
}
