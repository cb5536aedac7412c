package gossip

import (
	"errors"
	"time"

	"golang.org/x/time/rate"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A node pushes this many new revocations to its active peers. Exchanges spread any others, so a
// member that revokes certificates in a loop cannot flood the network.
const (
	certRevocationRate  = 4 // per second
	certRevocationBurst = 64
)

// errCertRevocationsFull means that only the nodes that list this one will enforce its revocation.
var errCertRevocationsFull = errors.New("the network holds too many certificate revocations, so only the members " +
	"that list this node will reject its earlier certificates; evict this node to revoke them everywhere")

// revoked holds the network's certificate revocations and limits how fast they are pushed.
type revoked struct {
	*records.CertRevocationTable
	pushes *rate.Limiter
}

func newRevoked(now time.Time, saved []*view.MemberRecord) revoked {
	r := revoked{CertRevocationTable: records.NewCertRevocationTable(), pushes: rate.NewLimiter(certRevocationRate, certRevocationBurst)}
	for _, c := range saved {
		r.Add(now, c)
	}
	return r
}

func (sr *signedRecords) certRevocationTable() recordTable {
	return recordTable{
		hash:    sr.certRevocations.Hash,
		request: func() PullRequest { return PullRequest{Held: sr.certRevocations.Held()} },
		missing: func(req PullRequest) Records {
			return Records{CertRevocations: sr.certRevocations.Missing(req.Held, sr.cfg.Random)}
		},
		take: func(now time.Time, from pki.ID, in Records) bool {
			return sr.takeCertRevocations(now, from, in.CertRevocations...)
		},
		prune:  sr.pruneCertRevocations,
		export: func(t *Tables) { t.CertRevocations = sr.certRevocations.All() },

		pullAll: true,
	}
}

// takeCertRevocations stores and enforces the new revocations in the given member records, and pushes
// them to the active peers. It reports whether any were new.
func (sr *signedRecords) takeCertRevocations(now time.Time, from pki.ID, revoking ...*view.MemberRecord) (changed bool) {
	var news []*view.MemberRecord
	for _, c := range revoking {
		if sr.certRevocations.Covers(now, c) {
			continue
		}
		if sr.certRevocations.Crowded() && sr.checkChain(now, c.Chain) != nil {
			continue // former members must not take the remaining space
		}
		if !sr.certRevocations.Add(now, c) {
			continue
		}
		changed = true
		if sr.certRevocations.pushes.AllowN(now, 1) {
			news = append(news, c)
		}
	}
	if changed {
		sr.effects.Trust = true
		sr.effects.Save.Changed[CertRevocations] = true
		sr.spreadRecords(now, CertRevocations, from, Records{CertRevocations: records.CertRevocationBatch(news)})
	}
	return changed
}

// revokeOwnCertificates spreads the revocation in this node's member record.
func (sr *signedRecords) revokeOwnCertificates(now time.Time) error {
	sr.takeCertRevocations(now, sr.id, sr.host.MemberRecord())
	if !sr.certRevocations.Covers(now, sr.host.MemberRecord()) {
		return errCertRevocationsFull
	}
	return nil
}

// pruneCertRevocations drops the certificate revocations that are no longer needed.
func (sr *signedRecords) pruneCertRevocations(now time.Time) {
	if sr.certRevocations.Prune(now, func(c pki.Chain) bool { return sr.checkChain(now, c) != nil }) {
		sr.effects.Trust = true
		sr.effects.Save.Changed[CertRevocations] = true
	}
}
