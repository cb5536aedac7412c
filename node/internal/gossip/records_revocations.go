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
	revocationRate  = 4 // per second
	revocationBurst = 64
)

// errRevocationsFull means that only the nodes that list this one will enforce its revocation.
var errRevocationsFull = errors.New("the network holds too many certificate revocations, so only the members " +
	"that list this node will reject its earlier certificates; evict this node to revoke them everywhere")

// revoked holds the network's certificate revocations and limits how fast they are pushed.
type revoked struct {
	*records.CertRevocationTable
	pushes *rate.Limiter
}

func newRevoked(now time.Time, saved []*view.Contact) revoked {
	r := revoked{CertRevocationTable: records.NewCertRevocationTable(), pushes: rate.NewLimiter(revocationRate, revocationBurst)}
	for _, c := range saved {
		r.Add(now, c)
	}
	return r
}

func (sr *signedRecords) revocationTable() recordTable {
	return recordTable{
		hash:    sr.revoked.Hash,
		request: func() PullRequest { return PullRequest{Held: sr.revoked.Held()} },
		missing: func(req PullRequest) Records {
			return Records{Revocations: sr.revoked.Missing(req.Held, sr.cfg.Random)}
		},
		take: func(now time.Time, from pki.ID, in Records) bool {
			return sr.takeRevocations(now, from, in.Revocations...)
		},
		prune:  sr.pruneRevocations,
		export: func(t *Tables) { t.Revocations = sr.revoked.All() },

		pullAll: true,
	}
}

// takeRevocations stores and enforces the new revocations in the given member records, and pushes
// them to the active peers. It reports whether any were new.
func (sr *signedRecords) takeRevocations(now time.Time, from pki.ID, revoking ...*view.Contact) (changed bool) {
	var news []*view.Contact
	for _, c := range revoking {
		if sr.revoked.Covers(now, c) {
			continue
		}
		if sr.revoked.Crowded() && sr.checkChain(now, c.Chain) != nil {
			continue // former members must not take the remaining space
		}
		if !sr.revoked.Add(now, c) {
			continue
		}
		changed = true
		if sr.revoked.pushes.AllowN(now, 1) {
			news = append(news, c)
		}
	}
	if changed {
		sr.effects.Trust = true
		sr.effects.Save.Changed[Revocations] = true
		sr.spreadRecords(now, Revocations, from, Records{Revocations: records.CertRevocationBatch(news)})
	}
	return changed
}

// revokeOwnCertificates spreads the revocation in this node's member record.
func (sr *signedRecords) revokeOwnCertificates(now time.Time) error {
	sr.takeRevocations(now, sr.id, sr.host.Contact())
	if !sr.revoked.Covers(now, sr.host.Contact()) {
		return errRevocationsFull
	}
	return nil
}

// pruneRevocations drops the certificate revocations that are no longer needed.
func (sr *signedRecords) pruneRevocations(now time.Time) {
	if sr.revoked.Prune(now, func(c pki.Chain) bool { return sr.checkChain(now, c) != nil }) {
		sr.effects.Trust = true
		sr.effects.Save.Changed[Revocations] = true
	}
}
