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
		take: func(now time.Time, from pki.ID, in Records) bool {
			changed, _ := m.settleRulings(now, from, in.Rulings, onOfferEnd)
			return changed
		},
		takePushed: func(now time.Time, from pki.ID, in Records) { m.settleRulings(now, from, in.Rulings, onPush) },
		collect:    m.collectRulings,
		prune:      m.pruneRulings,
		export:     func(t *Tables) { t.Rulings = m.rulings.All() },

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

// takeRulings stores, forwards and enforces new revocation records, and returns their number. Those of
// peers must come through settleRulings.
func (m *Machine) takeRulings(now time.Time, from pki.ID, list []rulings.Sealed) int {
	var own []rulings.Sealed // which a reinstatement of this node may discard
	if slices.ContainsFunc(list, func(s rulings.Sealed) bool { return s.Node == m.id && s.Joins != 0 }) {
		own = slices.DeleteFunc(m.rulings.All(), func(s rulings.Sealed) bool { return s.Sealer.ID() != m.id })
	}
	taken := m.storeRulings(now, list)
	if len(taken) == 0 {
		return 0
	}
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

// storeRulings adds records to the table, and returns those that are new.
func (m *Machine) storeRulings(now time.Time, list []rulings.Sealed) []rulings.Sealed {
	taken := m.rulings.Take(now, list)
	if len(taken) > 0 {
		m.effects.Save.Changed[Rulings] = true
		m.rulingsChanged()
	}
	return taken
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
