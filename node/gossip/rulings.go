package gossip

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/admissions"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// shunnedFor is longer than a peer that refuses is left alone.
const shunnedFor = 3 * lastRetry

// ruled is who is out, as this node knows it.
type ruled struct {
	*rulings.Table
	self string // why this node itself is out; empty while it is not
	told string // the same in the words of a peer that refused a call
	by   pki.ID // that peer
	at   time.Time
}

func (m *Machine) rulingTable() recordTable {
	return recordTable{
		hash:    m.rulings.Hash,
		request: func() PullRequest { return PullRequest{Held: m.rulings.Hashes()} },
		missing: func(req PullRequest) Records { return Records{Rulings: m.rulings.Missing(req.Held, m.cfg.Random)} },
		take:    func(now time.Time, from pki.ID, in Records) bool { return m.takeRulings(now, from, in.Rulings) > 0 },
		prune:   m.pruneRulings,
		export:  func(t *Tables) { t.Rulings = m.rulings.All() },

		pullAll: true, synced: m.caughtUpWith,
		feature: view.FeatureRulings, membersOnly: true,
	}
}

// cut reports why a chain makes nobody a member now.
func (m *Machine) cut(now time.Time, c pki.Chain) error { return cutBy(m.rulings.Set(), now, c) }

func cutBy(set *pki.Rulings, now time.Time, c pki.Chain) error {
	ends, err := set.Judge(c)
	if err == nil {
		err = pki.Over(ends, now)
	}
	return err
}

// takeRulings keeps what is new of rulings that a member told, passes it on once, and enforces it.
func (m *Machine) takeRulings(now time.Time, from pki.ID, list []rulings.Sealed) int {
	taken := m.rulings.Take(now, list)
	if len(taken) == 0 {
		return 0
	}
	m.effects.Trust = true
	m.tableChanged(now, Rulings, from)
	if from == m.id {
		m.effects.signed.add(Rulings, keys(taken, rulings.Sealed.Hash))
	}
	var batch Records
	for _, r := range records.Batch(taken) {
		if m.rulings.Spreads(now, r.Sealer) {
			batch.Rulings = append(batch.Rulings, r)
		}
	}
	m.spreadRecords(now, Rulings, from, batch)
	m.enforceRulings(now)
	return len(taken)
}

// enforceRulings shuts out whose chain is cut now, and forgets that of whom no ruling speaks any more: its next call brings it back.
func (m *Machine) enforceRulings(now time.Time) {
	var back []*view.Entry
	for _, e := range slices.Clone(m.view.Entries()) { // where hundreds are out, some make place for others
		switch why := m.cut(now, e.Chain); {
		case m.view.Still(e) == nil:
		case why != nil && e.State != view.Evicted:
			m.effects.Trust = true // its connections are closed with the next one
			m.view.Evict(now, e.ID)
			m.deactivate(e.ID)
			m.judge.Forget(e.ID)
			m.reserve.drop(e.ID)
			delete(m.catchUp.pending, e.ID)
			m.aliveChanged(now)
			m.notice(KindEvicted, Warning, e.ID, "%v", why)
		case why == nil && e.State == view.Evicted:
			back = append(back, e)
		}
	}
	for _, e := range back {
		m.notice(KindVouched, Info, e.ID, "membership restored")
		m.view.Drop(e.ID)
		m.forget(now, e.ID)
	}
	m.broadcasts.Withhold(func(c pki.Chain) bool { return m.cut(now, c) != nil })
	m.enforceOwn(now)
}

// enforceOwn tells the operator that this node itself is out. It goes on calling its peers, so that it is back by itself once one vouches for it.
func (m *Machine) enforceOwn(now time.Time) {
	why, was := "", m.rulings.self
	if err := m.cut(now, m.cfg.Chain); err != nil {
		why = err.Error()
	}
	m.rulings.self = why
	switch {
	case why != "" && was == "":
		m.notice(KindEvicted, Error, pki.ID{}, "this node is no longer a member: %s", why)
	case why == "" && was != "":
		m.notice(KindVouched, Info, pki.ID{}, "this node is a member again")
	}
}

// Shunned takes note that a peer refused this node as one that is out. The rulings that say so come only to members, so a peer's word is all that an
// operator can be told.
func (m *Machine) Shunned(now time.Time, who pki.ID, why string) {
	if m.rulings.told == "" {
		m.notice(KindEvicted, Error, who, "peer rejected this node: %s", why)
	}
	if _, above := m.cfg.Chain.Place(who); above || m.toldFromAbove(now) == "" {
		m.rulings.told, m.rulings.by, m.rulings.at = why, who, now
	}
}

// lostMembership returns why this node is no longer a member, or "" if it still is. It trusts only
// this node's own records and its ancestors, so that other peers cannot disable its operations.
func (m *Machine) lostMembership(now time.Time) string {
	if err := m.cut(now, m.cfg.Chain); err != nil {
		return err.Error()
	}
	return m.toldFromAbove(now)
}

// toldFromAbove returns why a member above this node refuses it, if one does. Any other peer may say so to escape its own eviction.
func (m *Machine) toldFromAbove(now time.Time) string {
	if _, above := m.cfg.Chain.Place(m.rulings.by); !above || now.Sub(m.rulings.at) > shunnedFor {
		return ""
	}
	return m.rulings.told
}

// toldWhileCutOff returns why any peer refuses this node, if the node cannot call most of its peers. One liar must not make all members unready.
func (m *Machine) toldWhileCutOff() string {
	balance := 0
	for _, e := range m.view.Entries() {
		switch {
		case !e.Server() || e.State == view.Left || e.State == view.Evicted:
		case e.State == view.Alive && !e.Unreachable:
			balance++
		default:
			balance--
		}
	}
	if balance >= 0 && len(m.active.ids) > 0 {
		return ""
	}
	return m.rulings.told
}

// welcomed ends a refusal, where the peer that refused takes calls again, or none has refused one for long. Others may be out themselves.
func (m *Machine) welcomed(now time.Time, by pki.ID) {
	if m.rulings.told != "" && (by == m.rulings.by || now.Sub(m.rulings.at) > shunnedFor) {
		m.rulings.told = ""
		m.notice(KindVouched, Info, by, "peer accepts this node as a member again")
	}
}

// Membership is since when this node's chain makes it a member, and until when, in Unix seconds; until is 0 for ever.
func (m *Machine) Membership() (from, until int64) {
	until, _ = m.rulings.Set().Judge(m.cfg.Chain)
	return m.cfg.Chain.IssuedAt(), until
}

// CheckRenewal returns an error that explains why this node must not switch to a chain from another
// standing token, or nil if it can.
func (m *Machine) CheckRenewal(now time.Time, c pki.Chain) error {
	if _, standing := m.cfg.Chain.StandingToken(); !standing && m.cut(now, m.cfg.Chain) == nil {
		return errors.New("this node's membership does not come from a standing token and does not expire")
	}
	if c.Mode() != m.mode() {
		return fmt.Errorf("the token grants %s mode, but this node is in %s mode", c.Mode(), m.mode())
	}
	if err := m.cut(now, c); err != nil {
		return fmt.Errorf("members would reject this node: %w", err)
	}
	return nil
}

// Prolong has this node go on with another chain of its own. The next contact carries it.
func (m *Machine) Prolong(now time.Time, c pki.Chain) {
	m.cfg.Chain = c
	_, until := m.Membership()
	token, _ := c.StandingToken()
	m.notice(KindMembership, Info, pki.ID{}, "renewed until %s with standing token %s",
		time.Unix(until, 0).UTC().Format(time.DateTime+" UTC"), token)
	m.enforceOwn(now)
}

// pruneRulings forgets those that ended, and shuts out whose membership did. It is called about once a minute.
func (m *Machine) pruneRulings(now time.Time) {
	if m.rulings.Forget(now) {
		m.effects.Save.Changed[Rulings], m.effects.Trust = true, true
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
