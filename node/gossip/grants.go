package gossip

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/roles"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// grants holds the table of grants and what is derived from it.
type grants struct {
	*roles.Table
	pushes records.PushLimit
	cache  map[[sha256.Size]byte]roles.Result // by chain, for the current set
}

func (m *Machine) grantTable() recordTable {
	return recordTable{
		hash:    m.grants.Hash,
		request: func() PullRequest { return PullRequest{Held: m.grants.Hashes(nil)} },
		missing: func(req PullRequest) (r Records) {
			r.Grants, r.More = m.grants.Missing(req.Held, m.cfg.Random)
			return r
		},
		take:    func(now time.Time, from pki.ID, in Records) bool { return m.takeGrants(now, from, in.Grants, false) },
		collect: m.collectGrants,
		prune: func(now time.Time) {
			old := m.grants.Set()
			if m.grants.Forget(now) {
				m.effects.Save.Changed[Grants] = true
				m.rolesChanged(old)
			}
			m.emptyDiscardedGrants(now)
			m.keepUsedGrants(now)
		},
		export: func(t *Tables) { t.Grants = m.grants.All() },

		feature: view.FeatureGrants, membersOnly: true,
	}
}

// collectGrants pulls until a peer has no more, and only then applies the grants. Some of them
// without the others could give a member a role that it never had.
func (m *Machine) collectGrants(now time.Time, c *call, in Records) (changed, done bool) {
	b := m.staged.endPull(now, c)
	b.Grants = append(b.Grants, in.Grants...)
	if !in.More {
		if b.stage == awaitingGrants && !m.grants.Fits(now, b.Grants) {
			m.settleRulings(now, c.to, b.Rulings, onGrantsEnd) // a retirement frees space
		}
		changed = m.takeGrants(now, c.to, b.Grants, true)
		m.endPullOfGrants(now, b)
		return changed, true
	}
	req := PullRequest{Kind: Grants, Held: m.grants.Hashes(b.Grants)}
	withinLimits := len(req.Held) <= roles.MaxHashes && m.staged.mayContinue(now, b, Grants)
	if len(in.Grants) > 0 && withinLimits {
		m.pullInto(now, b, req)
	} else {
		m.endPullOfGrants(now, b) // the incomplete grants are discarded
	}
	return false, false
}

// takeGrants stores, forwards and enforces new grants, and reports whether the table has changed.
func (m *Machine) takeGrants(now time.Time, from pki.ID, list []roles.Signed, whole bool) bool {
	old, hash := m.grants.Set(), m.grants.Hash()
	taken := m.grants.Take(now, list, whole)
	if m.grants.Set() == old {
		return false
	}
	m.effects.Save.Changed[Grants] = true
	if from == m.id {
		m.effects.signed.add(Grants, lists.Map(taken, roles.Signed.Hash))
	}
	m.rolesChanged(old)
	m.auditGrants(old, taken)
	if len(taken) == 0 {
		return m.grants.Hash() != hash
	}
	var batch Records // all or none, for the reason in collectGrants
	if len(records.Batch(taken)) == len(taken) && m.grants.pushes.Allow(now, taken[0].Signer) {
		batch.Grants = taken
	}
	m.spreadRecords(now, Grants, from, batch)
	return true
}

// emptyDiscardedGrants replaces the grants that were signed with this node's key while it was evicted.
// They give no roles, but would once another eviction and vouch have replaced the record that says so.
func (m *Machine) emptyDiscardedGrants(now time.Time) {
	if m.rulings.Hash() == 0 || !m.catchUp.resumed.IsZero() {
		return
	}
	var empty []pki.Grant
	for _, s := range m.grants.All() {
		g := s.Grant
		givesRoles := !g.Roles.Union(g.MayGrant).IsZero()
		if g.Signer == m.cfg.Identity.Key() && givesRoles && m.rulings.Discards(s.SignerChain, g.Version) {
			g.Roles = pki.Roles{}
			g.MayGrant = pki.Roles{}
			g.Version = pki.Ruling{Version: g.Version}.Next(now)
			empty = append(empty, g)
		}
	}
	if len(empty) > 0 {
		_ = m.SignGrants(now, empty...) // after a failure, the next call tries again
	}
}

// keepGrant removes the expiry from the grant of the token with which this node has admitted a member. The
// version rises only by one, so that the grant cannot undo a removal that this node has lost in a restore.
func (m *Machine) keepGrant(now time.Time, member pki.Chain) error {
	token, standing := member.Token(member.Depth() - 1)
	g := m.grants.Set().Held(pki.Grant{Signer: m.cfg.Identity.Key(), Token: token}).Grant
	_, memberExpires := member.StandingToken()
	if g.Until == 0 || memberExpires || standing || member.Nominator() != m.id {
		return nil
	}
	g.Until = 0
	g.Version++
	return m.SignGrants(now, g)
}

// keepUsedGrants calls keepGrant for every known member, because this node may have admitted one while it
// lacked the grant or ran an older version.
func (m *Machine) keepUsedGrants(now time.Time) {
	if m.grants.Set().IsEmpty() || !m.cfg.Chain.MayNominate() {
		return
	}
	for _, r := range m.admissions.All().Records {
		_ = m.keepGrant(now, r.Chain) // after a failure, the next call tries again
	}
}

// TakeCallerGrants applies the grants that a caller has presented. It ignores them until the node
// has synchronized, because the caller may withhold the one that removed its role.
func (m *Machine) TakeCallerGrants(now time.Time, from pki.ID, list []roles.Signed) {
	if m.catchUp.resumed.IsZero() && from != m.id {
		m.takeGrants(now, from, list, false)
	}
}

// rolesChanged publishes a new set, and reports how it differs from the old one.
func (m *Machine) rolesChanged(old *roles.Set) {
	m.effects.Roles = true
	m.grants.cache = nil
	m.reportRoles(old)
}

// rolesOf returns the roles that a chain has unless it is evicted itself.
func (m *Machine) rolesOf(c pki.Chain) roles.Result {
	if cached, ok := m.grants.cache[c.Hash()]; ok {
		return cached
	}
	if c.Depth() > 1 && m.grants.Set().IsEmpty() {
		return roles.Result{} // without grants, only a root has any authority
	}
	// Chains leave the view without notice, so the cache starts over once it has outgrown the view.
	if m.grants.cache == nil || len(m.grants.cache) > 2*len(m.view.Entries()) {
		m.grants.cache = map[[sha256.Size]byte]roles.Result{}
	}
	result, _ := m.grants.Set().Explain(c)
	m.grants.cache[c.Hash()] = result
	return result
}

// Roles returns the immutable set of grants. Effects.Roles reports a change.
func (m *Machine) Roles() *roles.Set { return m.grants.Set() }

// PlanRoles returns the grant that a request needs. Nothing changes until it is signed and passed to
// [Machine.Grant].
func (m *Machine) PlanRoles(now time.Time, req access.RoleRequest, network *access.Network) (access.Plan, error) {
	signer := m.cfg.Genesis.Founder
	switch why := m.lostMembership(now); {
	case why != "":
		return access.Plan{}, access.Refusal("this node cannot change roles because it is no longer a member: " + why)
	case req.Founder && m.mode() == pki.Client:
		return access.Plan{}, errClientGrants
	case !req.Founder:
		signer = m.cfg.Identity.Key()
	}
	plan, err := network.PlanRoles(signer, m.cfg.Chain, req)
	if len(plan.Grants) > 0 && m.Stranded() {
		plan.Warnings = append(plan.Warnings, warnStranded)
	}
	return plan, err
}

var (
	errClientGrants = access.Refusal("a client-mode node cannot distribute grants; use the founder key on a server-mode node")
	errGrantsFull   = fmt.Errorf("%w: the limit is %d grants; g2g doctor says how to free space", records.ErrFull, roles.Max)
)

// Grant applies and distributes grants that the founder key or this node has signed. It applies all
// of them or none.
func (m *Machine) Grant(now time.Time, signed ...pki.Envelope) error {
	var list []roles.Signed
	for _, e := range signed {
		var chain pki.Chain
		if e.Key == m.cfg.Identity.Key() && m.cfg.Chain.MayNominate() {
			chain = m.cfg.Chain
		} else if e.Key != m.cfg.Genesis.Founder {
			return errors.New("the grant was not signed by the founder key, or by this node with the right to nominate")
		}
		g, err := roles.Open(e, chain, m.cfg.Genesis.Network())
		switch {
		case err != nil:
			return err
		case m.mode() == pki.Client:
			return errClientGrants
		case g.Version <= m.grants.Set().Held(g.Grant).Version:
			return errors.New("a newer grant already exists for this member or token")
		case m.rulings.Discards(chain, g.Version):
			return errors.New("this node's clock is behind that of the member that reinstated it")
		}
		list = append(list, g)
	}
	if !m.grants.Fits(now, list) {
		return errGrantsFull
	}
	m.takeGrants(now, m.id, list, false)
	return nil
}

// SignGrants signs grants with this node's key and passes them to [Machine.Grant].
func (m *Machine) SignGrants(now time.Time, list ...pki.Grant) error {
	signed := make([]pki.Envelope, len(list))
	for i, g := range list {
		var err error
		if signed[i], err = g.Sign(m.cfg.Identity, m.cfg.Genesis.Network()); err != nil {
			return err
		}
	}
	return m.Grant(now, signed...)
}
