package gossip

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// grants holds the table of grants and what is derived from it.
type grants struct {
	*records.GrantTable
	pushes records.PushLimit
	cache  map[[sha256.Size]byte]records.HeldRoles // by chain, for the current set
}

func (sr *signedRecords) grantTable() recordTable {
	return recordTable{
		hash:    sr.grants.Hash,
		request: func() PullRequest { return PullRequest{Held: sr.grants.Hashes(nil)} },
		missing: func(req PullRequest) (r Records) {
			r.Grants, r.More = sr.grants.Missing(req.Held, sr.cfg.Random)
			return r
		},
		take:    func(now time.Time, from pki.ID, in Records) bool { return sr.takeGrants(now, from, in.Grants, false) },
		collect: sr.collectGrants,
		prune: func(now time.Time) {
			old := sr.grants.Set()
			if sr.grants.Forget(now) {
				sr.effects.Save.Changed[Grants] = true
				sr.rolesChanged(old)
			}
			sr.emptyDiscardedGrants(now)
			sr.keepUsedGrants(now)
		},
		export: func(t *Tables) { t.Grants = sr.grants.All() },

		membersOnly: true,
	}
}

// collectGrants pulls until a peer has no more, and only then applies the grants. Some of them
// without the others could give a member a role that it never had.
func (sr *signedRecords) collectGrants(now time.Time, c *call, in Records) (changed, done bool) {
	batch := sr.staged.endPull(now, c)
	batch.Grants = append(batch.Grants, in.Grants...)
	if !in.More {
		if batch.stage == awaitingGrants && !sr.grants.Fits(now, batch.Grants) {
			sr.settleRevocations(now, c.to, batch.Revocations, onGrantsEnd) // a retirement frees space
		}
		changed = sr.takeGrants(now, c.to, batch.Grants, true)
		sr.endPullOfGrants(now, batch)
		return changed, true
	}
	req := PullRequest{Kind: Grants, Held: sr.grants.Hashes(batch.Grants)}
	withinLimits := len(req.Held) <= records.MaxGrantHashes && sr.staged.mayContinue(now, batch, Grants)
	if len(in.Grants) > 0 && withinLimits {
		sr.pullInto(now, batch, req)
	} else {
		sr.endPullOfGrants(now, batch) // the incomplete grants are discarded
	}
	return false, false
}

// takeGrants stores, forwards and enforces new grants, and reports whether the table has changed. Whole means that
// list has all the grants that a peer could add.
func (sr *signedRecords) takeGrants(now time.Time, from pki.ID, list []records.SignedGrant, whole bool) bool {
	oldSet, oldHash := sr.grants.Set(), sr.grants.Hash()
	taken := sr.grants.Take(now, list, whole)
	if sr.grants.Set() == oldSet {
		return false
	}
	sr.effects.Save.Changed[Grants] = true
	if from == sr.id {
		sr.effects.signed.add(Grants, lists.Map(taken, records.SignedGrant.Hash))
	}
	sr.rolesChanged(oldSet)
	sr.auditGrants(oldSet, taken)
	if len(taken) == 0 {
		return sr.grants.Hash() != oldHash
	}
	var batch Records // all or none, for the reason in collectGrants
	if len(records.Batch(taken)) == len(taken) && sr.grants.pushes.Allow(now, taken[0].Signer) {
		batch.Grants = taken
	}
	sr.spreadRecords(now, Grants, from, batch)
	return true
}

// emptyDiscardedGrants replaces the grants that were signed with this node's key while it was evicted with grants of
// no roles. The vouch that reinstated the node discards them, but they would count again once another eviction and
// vouch have replaced that record.
func (sr *signedRecords) emptyDiscardedGrants(now time.Time) {
	if sr.revocations.Hash() == 0 || !sr.catchUp.resumed.IsZero() {
		return
	}
	var empty []pki.Grant
	for _, s := range sr.grants.All() {
		g := s.Grant
		givesRoles := !g.Roles.Union(g.MayGrant).IsZero()
		if g.Signer == sr.cfg.Identity.Key() && givesRoles && sr.revocations.Discards(s.SignerChain, g.Version) {
			g.Roles = pki.Roles{}
			g.MayGrant = pki.Roles{}
			g.Version = pki.Revocation{Version: g.Version}.Next(now)
			empty = append(empty, g)
		}
	}
	if len(empty) > 0 {
		_ = sr.signGrants(now, empty...) // after a failure, the next call tries again
	}
}

// keepGrant removes the expiry from the grant of the token with which this node has admitted a member. The
// version rises only by one, so that the grant cannot undo a removal that this node has lost in a restore.
func (sr *signedRecords) keepGrant(now time.Time, member pki.Chain) error {
	token, standing := member.Token(member.Depth() - 1)
	g := sr.grants.Set().Held(pki.Grant{Signer: sr.cfg.Identity.Key(), Token: token}).Grant
	_, memberExpires := member.StandingToken()
	if g.Until == 0 || memberExpires || standing || member.Nominator() != sr.id {
		return nil
	}
	g.Until = 0
	g.Version++
	return sr.signGrants(now, g)
}

// keepUsedGrants calls keepGrant for every known member, because this node may have admitted one while it
// lacked the grant or ran an older version.
func (sr *signedRecords) keepUsedGrants(now time.Time) {
	if sr.grants.Set().IsEmpty() || !sr.cfg.Chain.MayNominate() {
		return
	}
	for _, r := range sr.absent.table.All().Records {
		_ = sr.keepGrant(now, r.Chain) // after a failure, the next call tries again
	}
}

// takeCallerGrants applies the grants that a caller has presented. See [Machine.TakeCallerGrants].
func (sr *signedRecords) takeCallerGrants(now time.Time, from pki.ID, list []records.SignedGrant) {
	if sr.catchUp.resumed.IsZero() && from != sr.id {
		sr.takeGrants(now, from, list, false)
	}
}

// rolesChanged publishes a new set, and reports how it differs from the old one.
func (sr *signedRecords) rolesChanged(old *records.GrantSet) {
	sr.effects.Roles = true
	sr.grants.cache = nil
	sr.reportRoles(old)
}

// rolesOf returns the roles that a chain has unless it is evicted itself.
func (sr *signedRecords) rolesOf(c pki.Chain) records.HeldRoles {
	if cached, ok := sr.grants.cache[c.Hash()]; ok {
		return cached
	}
	if c.Depth() > 1 && sr.grants.Set().IsEmpty() {
		return records.HeldRoles{} // without grants, only a root has any authority
	}
	// Chains leave the view without notice, so the cache starts over once it has outgrown the view.
	if sr.grants.cache == nil || len(sr.grants.cache) > 2*len(sr.view.Entries()) {
		sr.grants.cache = map[[sha256.Size]byte]records.HeldRoles{}
	}
	result, _ := sr.grants.Set().Explain(c)
	sr.grants.cache[c.Hash()] = result
	return result
}

// grantSet returns the immutable set of grants. See [Machine.Roles].
func (sr *signedRecords) grantSet() *records.GrantSet { return sr.grants.Set() }

// planRoles returns the grant that a request needs. See [Machine.PlanRoles].
func (sr *signedRecords) planRoles(now time.Time, req access.RoleRequest, network *access.Network) (access.Plan, error) {
	signer := sr.cfg.Genesis.Founder
	switch why := sr.lostMembership(now); {
	case why != "":
		return access.Plan{}, access.Refusal("this node cannot change roles because it is no longer a member: " + why)
	case req.Founder && sr.mode() == pki.Client:
		return access.Plan{}, errClientGrants
	case !req.Founder:
		signer = sr.cfg.Identity.Key()
	}
	plan, err := network.PlanRoles(signer, sr.cfg.Chain, req)
	if sr.host.Stranded() && network.OnlyAdds(plan.Unsigned()) {
		plan.Warnings = append(plan.Warnings, warnStranded)
	}
	return plan, err
}

var (
	errClientGrants = access.Refusal("a client-mode node cannot distribute grants; use the founder key on a server-mode node")
	errGrantsFull   = fmt.Errorf("%w: the limit is %d grants; g2g doctor says how to free space", records.ErrFull, records.MaxGrants)
)

// grant applies and distributes grants that the founder key or this node has signed. See [Machine.Grant].
func (sr *signedRecords) grant(now time.Time, signed ...pki.Envelope) error {
	var list []records.SignedGrant
	for _, e := range signed {
		var chain pki.Chain
		if e.Key == sr.cfg.Identity.Key() && sr.cfg.Chain.MayNominate() {
			chain = sr.cfg.Chain
		} else if e.Key != sr.cfg.Genesis.Founder {
			return errors.New("the grant was not signed by the founder key, or by this node with the right to nominate")
		}

		g, err := records.OpenGrant(e, chain, sr.cfg.Genesis.Network())
		switch {
		case err != nil:
			return err
		case sr.mode() == pki.Client:
			return errClientGrants
		case g.Version <= sr.grants.Set().Held(g.Grant).Version:
			return errors.New("a newer grant already exists for this member or token")
		case sr.revocations.Discards(chain, g.Version):
			return errors.New("this node's clock is behind that of the member that reinstated it")
		}
		list = append(list, g)
	}

	if !sr.grants.Fits(now, list) {
		return errGrantsFull
	}
	sr.takeGrants(now, sr.id, list, false)
	return nil
}

// signGrants signs grants with this node's key and passes them to [Machine.Grant].
func (sr *signedRecords) signGrants(now time.Time, list ...pki.Grant) error {
	signed := make([]pki.Envelope, len(list))
	for i, g := range list {
		var err error
		if signed[i], err = g.Sign(sr.cfg.Identity, sr.cfg.Genesis.Network()); err != nil {
			return err
		}
	}
	return sr.grant(now, signed...)
}
