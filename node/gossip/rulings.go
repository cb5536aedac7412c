package gossip

import (
	"cmp"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/admissions"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// evictions holds the revocation records and what is known about this node's own membership.
type evictions struct {
	*rulings.Table
	waiting []waitingRetirement

	self      string // why this node is no longer a member; empty if it is one
	rejection string // the reason that a peer gave for rejecting a call
	by        pki.ID // that peer
	at        time.Time
}

func (m *Machine) rulingTable() recordTable {
	return recordTable{
		hash:    m.rulings.Hash,
		request: func() PullRequest { return PullRequest{Held: m.rulings.Hashes()} },
		missing: func(req PullRequest) Records { return Records{Rulings: m.rulings.Missing(req.Held, m.cfg.Random)} },
		take:    func(now time.Time, from pki.ID, in Records) bool { return m.takeRulings(now, from, in.Rulings) > 0 },
		collect: m.collectRulings,
		prune:   m.pruneRulings,
		export:  func(t *Tables) { t.Rulings = m.rulings.All() },

		pullAll: true, feature: view.FeatureRulings, membersOnly: true,
	}
}

// checkChain returns an error if a chain is revoked or has expired.
func (m *Machine) checkChain(now time.Time, c pki.Chain) error {
	ends, err := m.rulings.Set().Judge(c)
	if err == nil {
		err = pki.Over(ends, now)
	}
	return err
}

// collectRulings pulls until a peer has no more, and only then applies the records, because part of a
// retirement can readmit evicted members. At a limit it applies what it has, so that no peer can block evictions.
func (m *Machine) collectRulings(now time.Time, c *call, in Records) (changed, done bool) {
	held := records.Set(m.rulings.Hashes())
	all, withinLimits := m.collect(now, c, Rulings, Records{Rulings: lists.Filter(in.Rulings, func(s rulings.Sealed) bool { return !held[s.Hash()] })})
	// No record fills half a message, so a response that would fit twice has left nothing out.
	last := len(records.Batch(slices.Repeat(in.Rulings, 2))) == 2*len(in.Rulings)
	all.count += len(in.Rulings)
	if last || !withinLimits || all.count > 2*rulings.Max {
		list, omitted := all.Rulings, false
		if !m.supports(c.to, view.FeatureRecordOffers) { // an older peer may itself hold only part of a retirement
			list, omitted = m.withoutPartialRetirement(now, c.to, list)
			m.answeredPull(c.to)
		}
		if m.awaitsGrants(now, c.to, list) {
			return false, false
		}
		return m.takeRulings(now, c.to, list) > 0, !omitted
	}
	// Peers accept only rulings.Max hashes. Those that are cut off move to the front if the peer sends their records.
	hashes := append(lists.Map(in.Rulings, rulings.Sealed.Hash), c.req.(PullRequest).Held...)
	m.send(now, c.to, PullRequest{Kind: Rulings, Held: hashes[:min(len(hashes), rulings.Max)]}).collected = all
	return false, false
}

// awaitsPull reports whether pushed records would displace one that is in force, readmit a member, or need
// grants. They are then applied together with a pull, which brings the retirement that they depend on or
// belong to.
func (m *Machine) awaitsPull(now time.Time, from pki.ID, list []rulings.Sealed) bool {
	dropped, err := m.rulings.Displaces(now, list)
	if (err == nil || len(dropped) == 0) && (m.queuesRetirements(from) || !m.readmits(now, list)) {
		return m.awaitsGrants(now, from, list)
	}
	m.pullRest(now, from, list)
	return true
}

// pullRest pulls the records that go with pushed ones, unless a pull is in progress or the peer cannot be called.
func (m *Machine) pullRest(now time.Time, from pki.ID, pushed []rulings.Sealed) {
	for _, c := range m.calls { // the order does not matter
		if c.to == from && c.collected != nil {
			return
		}
	}
	if !m.needsOffers(from) {
		m.send(now, from, PullRequest{Kind: Rulings, Held: m.rulings.Hashes()}).collected = &collected{since: now, Records: Records{Rulings: slices.Clone(pushed)}}
	}
}

// takeRulings stores, forwards and enforces new revocation records, and returns their number.
func (m *Machine) takeRulings(now time.Time, from pki.ID, list []rulings.Sealed) int {
	var own []rulings.Sealed // which a reinstatement of this node may discard
	if slices.ContainsFunc(list, func(s rulings.Sealed) bool { return s.Node == m.id && s.Joins != 0 }) {
		own = slices.DeleteFunc(m.rulings.All(), func(s rulings.Sealed) bool { return s.Sealer.ID() != m.id })
	}
	taken := m.rulings.Take(now, list)
	if len(taken) == 0 {
		return 0
	}
	m.rulingsChanged()
	m.effects.Save.Changed[Rulings] = true
	m.saveAdmissions(now, m.admissions.Unsaved()) // they prove to allow lists which IDs are evicted
	if from == m.id {
		m.effects.signed.add(Rulings, lists.Map(taken, rulings.Sealed.Hash))
	}
	m.spreadRecords(now, Rulings, from, Records{Rulings: m.rulingsToPush(now, taken)})
	m.auditRulings(taken)
	m.reportDiscarded(own)
	if slices.ContainsFunc(taken, m.decidesOwnMembership) {
		m.outdateRejection(now)
	}
	m.enforceRulings(now)
	return len(taken)
}

// rulingsToPush returns the new records that fit into one push and into their signer's rate limit. It returns
// all of a signer's records or none, because part of a retirement can readmit evicted members.
func (m *Machine) rulingsToPush(now time.Time, taken []rulings.Sealed) []rulings.Sealed {
	fitting := len(records.Batch(taken))
	omitted := map[pki.Key]bool{}
	for i, s := range taken {
		if omitted[s.Sealer] {
			continue
		}
		omitted[s.Sealer] = i >= fitting || !m.rulings.Spreads(now, s.Sealer)
	}
	return lists.Filter(taken, func(s rulings.Sealed) bool { return !omitted[s.Sealer] })
}

// rulingsChanged renews what is derived from the revocation records.
func (m *Machine) rulingsChanged() {
	m.effects.Trust = true
	m.admissions.history = nil
	old := m.grants.Set()
	m.grants.Refresh()
	m.rolesChanged(old)
}

// reportDiscarded warns of each of this node's records that the table no longer holds.
func (m *Machine) reportDiscarded(own []rulings.Sealed) {
	for _, s := range own {
		if _, ok := m.rulings.Held(s.Sealer, s.Ruling); ok {
			continue
		}
		subject := "token " + s.Token.String()
		if s.Token.IsZero() {
			subject = cmp.Or(s.Name, s.Node.Short())
		}
		m.emit(KindVouched, Warning, pki.ID{}, "discarded the record about %s that this node signed while it was evicted; "+
			"repeat that eviction, revocation or vouch if you still want it", subject)
	}
}

// enforceRulings evicts the peers whose chains are no longer valid. It removes reinstated peers
// from the view, and their next call adds them again.
func (m *Machine) enforceRulings(now time.Time) {
	var back []*view.Entry
	for _, e := range slices.Clone(m.view.Entries()) { // evicting hundreds drops some entries
		switch why := m.checkChain(now, e.Chain); {
		case m.view.Still(e) == nil:
		case why != nil && e.State != view.Evicted:
			m.effects.Trust = true // the new trust data closes its connections
			m.view.Evict(now, e.ID)
			m.deactivate(e.ID)
			m.detector.Forget(e.ID)
			m.cache.drop(e.ID)
			delete(m.catchUp.pending, e.ID)
			m.aliveChanged(now)
			m.emit(KindEvicted, Warning, e.ID, "%v", why)
		case why == nil && e.State == view.Evicted:
			back = append(back, e)
		}
	}
	for _, e := range back {
		m.emit(KindVouched, Info, e.ID, "membership restored%s", m.vouchedBy(e.Chain))
		m.drop(now, e.ID)
	}
	m.excuseFormerMembers(now)
	m.withholdBroadcasts(now)
	m.enforceOwn(now)
}

// pruneRulings drops outdated records and evicts the peers whose membership has expired.
func (m *Machine) pruneRulings(now time.Time) {
	if m.rulings.Forget(now) {
		m.effects.Save.Changed[Rulings] = true
		m.rulingsChanged()
	}
	m.enforceRulings(now)
}

// Refused records a call from a node that has lost its membership. It stays listed for a while
// longer, and can be reinstated.
func (m *Machine) Refused(now time.Time, c pki.Chain) {
	m.recordAdmission(admissions.Record{Chain: c, Seen: now.UnixMilli(), Witnessed: true})
	id := c.Subject().ID()
	if e := m.view.Get(id); e != nil && e.State == view.Evicted {
		m.view.Evict(now, id)
	}
}
