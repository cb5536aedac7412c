package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/admissions"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// A retirement evicts a member but keeps its descendants. That voids what the member has signed, so its
// signer also signs replacements. This file keeps a node from applying a retirement before those.

const (
	// retirementSpread is how long a retirement waits for the rest of its records. It limits the delay of
	// one that is meant to reinstate members.
	retirementSpread = 10 * time.Second
	// retirementOvertime is how much longer it waits for pulls in progress. It still applies within catchUpLimit.
	retirementOvertime = 3 * time.Second
	// maxWaitingRetirements limits those that wait. Further ones apply at once, so that no peer can block evictions.
	maxWaitingRetirements = 64
)

// A waitingRetirement would readmit a member, and came from a peer that may have sent only part of its records.
type waitingRetirement struct {
	record rulings.Sealed
	from   pki.ID
	until  time.Time
	// onlyCopy means that its sender makes no offers and has not answered a pull, so it may never arrive again.
	onlyCopy bool
}

func recordsOf(waiting []waitingRetirement) []rulings.Sealed {
	return lists.Map(waiting, func(w waitingRetirement) rulings.Sealed { return w.record })
}

// isNewRetirement reports whether s is a retirement that the table lacks.
func (m *Machine) isNewRetirement(s rulings.Sealed) bool {
	held, _ := m.rulings.Held(s.Sealer, s.Ruling)
	return s.Out && !s.Node.IsZero() && len(s.Kept) > 0 && held.Version < s.Version
}

// previewRetirement returns the table with list applied, or nil unless list has a new retirement.
func (m *Machine) previewRetirement(now time.Time, list []rulings.Sealed) *rulings.Table {
	if !slices.ContainsFunc(list, m.isNewRetirement) {
		return nil
	}
	after := rulings.New(m.cfg.Identity.Key(), m.rulings.All())
	after.Take(now, list)
	return after
}

// knownChains returns this node's chain and those of its admission records.
func (m *Machine) knownChains() []pki.Chain {
	return append(lists.Map(m.admissions.All().Records, func(r admissions.Record) pki.Chain { return r.Chain }), m.cfg.Chain)
}

// admits reports whether no record in t revokes c.
func admits(t *rulings.Table, c pki.Chain) bool {
	_, err := t.Set().Judge(c)
	return err == nil
}

// readmits reports whether a retirement in list may readmit a member. Either it is meant to, or some
// of its records are missing.
func (m *Machine) readmits(now time.Time, list []rulings.Sealed) bool {
	after := m.previewRetirement(now, list)
	if after == nil {
		return false
	}
	known := map[pki.ID]bool{}
	for _, c := range m.knownChains() {
		if admits(after, c) && !admits(m.rulings.Table, c) {
			return true
		}
		known[c.Subject().ID()] = true
	}
	return slices.ContainsFunc(m.rulings.All(), func(s rulings.Sealed) bool { return s.Out && !known[s.Node] && m.voids(after, s) })
}

// voids reports whether an eviction loses its effect in the table after, and no ancestor of its signer has
// replaced it. This is all that a node can tell about a token, or a member whose chain it does not know.
func (m *Machine) voids(after *rulings.Table, s rulings.Sealed) bool {
	if admits(after, s.Chain) {
		return false
	}
	lost := admits(m.rulings.Table, s.Chain) // its signer is a member now, but not afterward
	signer := pki.Ruling{Node: s.Sealer.ID()}
	for _, link := range s.Chain.Links() {
		if replacement, _ := after.Held(link.Nominator, s.Ruling); replacement.Out {
			return false
		}
		// If the signer was already evicted, that has covered its descendants until a record keeps some.
		old, _ := m.rulings.Held(link.Nominator, signer)
		latest, _ := after.Held(link.Nominator, signer)
		if latest.Version > old.Version && len(latest.Kept) > 0 {
			lost = true
		}
	}
	return lost
}

// withoutPartialRetirement returns the records that can be applied now, out of a list that may hold only part
// of a retirement. It queues such a retirement, reports that as omitted, and adds it to the list that completes it.
func (m *Machine) withoutPartialRetirement(now time.Time, from pki.ID, list []rulings.Sealed) (ready []rulings.Sealed, omitted bool) {
	m.rulings.waiting = slices.DeleteFunc(m.rulings.waiting, func(w waitingRetirement) bool { return !m.isNewRetirement(w.record) })
	if all := slices.Concat(list, recordsOf(m.rulings.waiting)); !m.readmits(now, all) {
		return all, false
	}
	if len(m.rulings.waiting) > 0 && !m.readmits(now, list) {
		return list, false
	}
	ready = lists.Filter(list, func(s rulings.Sealed) bool { return !m.isNewRetirement(s) || !m.delayRetirement(now, from, s) })
	return ready, len(ready) < len(list)
}

// queuesRetirements reports whether those that a peer pushes wait in the queue instead of with a pull. Either
// no pull can bring the rest, or no offer would make up for a pull that fails.
func (m *Machine) queuesRetirements(from pki.ID) bool {
	return m.needsOffers(from) || !m.supports(from, view.FeatureRecordOffers)
}

// queuePushedRetirements returns the pushed records that can be applied now, and asks for the rest of the others.
func (m *Machine) queuePushedRetirements(now time.Time, from pki.ID, list []rulings.Sealed) []rulings.Sealed {
	ready, omitted := m.withoutPartialRetirement(now, from, list)
	if m.left {
		m.saveWaitingRetirements(now)
	} else if omitted {
		m.pullRest(now, from, nil)
	}
	return ready
}

// delayRetirement adds s to the waiting retirements, unless it is one. It reports false if s cannot wait.
func (m *Machine) delayRetirement(now time.Time, from pki.ID, s rulings.Sealed) bool {
	hash, until := s.Hash(), now.Add(retirementSpread)
	if resumed := m.catchUp.resumed; !resumed.IsZero() { // it must apply before the waiting calls are released
		until = resumed.Add(catchUpLimit / 2)
	}
	switch {
	case slices.ContainsFunc(m.rulings.waiting, func(w waitingRetirement) bool { return w.record.Hash() == hash }):
	case len(m.rulings.waiting) >= maxWaitingRetirements || !now.Before(until):
		return false
	default:
		onlyCopy := m.view.Get(from) != nil && !m.supports(from, view.FeatureRecordOffers)
		m.rulings.waiting = append(m.rulings.waiting, waitingRetirement{s, from, until, onlyCopy})
	}
	return true
}

// answeredPull records that the waiting retirements from a peer can be pulled again after a restart.
func (m *Machine) answeredPull(peer pki.ID) {
	for i, w := range m.rulings.waiting {
		m.rulings.waiting[i].onlyCopy = w.onlyCopy && w.from != peer
	}
}

// saveWaitingRetirements stores those that would be lost when the node stops. They may be incomplete, so it
// does not push them.
func (m *Machine) saveWaitingRetirements(now time.Time) {
	list := recordsOf(lists.Filter(m.rulings.waiting, func(w waitingRetirement) bool { return w.onlyCopy }))
	if taken := m.rulings.Take(now, list); len(taken) > 0 {
		m.rulingsChanged()
		m.effects.Save.Changed[Rulings] = true
		m.auditRulings(taken)
	}
}

// takeOverdueRetirements applies together the retirements whose wait has ended.
func (m *Machine) takeOverdueRetirements(now time.Time) {
	if len(m.rulings.waiting) == 0 {
		return
	}
	var overtime time.Duration
	for _, c := range m.calls { // the order does not matter
		if c.collected != nil {
			overtime = retirementOvertime
		}
	}
	isOverdue := func(w waitingRetirement) bool { return !now.Before(w.until.Add(overtime)) }
	if overdue := lists.Filter(m.rulings.waiting, isOverdue); len(overdue) > 0 {
		m.rulings.waiting = slices.DeleteFunc(m.rulings.waiting, isOverdue)
		m.takeRulings(now, overdue[0].from, recordsOf(overdue))
	}
}

// awaitsGrants reports whether a retirement in list would change the roles of a member that it keeps. It then
// pulls the sender's grants, which may replace those that it voids. The records apply when that pull ends.
func (m *Machine) awaitsGrants(now time.Time, from pki.ID, list []rulings.Sealed) bool {
	after := m.previewRetirement(now, list)
	if after == nil || m.needsOffers(from) || !m.carries(from, Grants) {
		return false
	}
	grants := m.grants.Set().With(after.Set())
	if !slices.ContainsFunc(m.knownChains(), func(c pki.Chain) bool { return admits(after, c) && grants.Of(c) != m.grants.Set().Of(c) }) {
		return false
	}
	for _, c := range m.calls { // the order does not matter
		if c.to == from && len(c.deferredRulings()) > 0 {
			// The pull that follows it brings list again. If that fails, only a newer peer offers it.
			if !m.supports(from, view.FeatureRecordOffers) && len(c.collected.Rulings)+len(list) <= rulings.Max {
				c.collected.Rulings = append(c.collected.Rulings, list...)
			}
			return true
		}
	}
	req := PullRequest{Kind: Grants, Held: m.grants.Hashes(nil)}
	m.send(now, from, req).collected = &collected{since: now, Records: Records{Rulings: slices.Clone(list)}}
	return true
}

// deferredRulings returns the revocation records that wait for a pull of grants.
func (c *call) deferredRulings() []rulings.Sealed {
	if req, _ := c.req.(PullRequest); req.Kind != Grants || c.collected == nil {
		return nil
	}
	return c.collected.Rulings
}

// takeDeferredRulings applies the records that have waited for c, however it ended, because a lost role is
// safer than a missed eviction. Another pull confirms that the peer has no more.
func (m *Machine) takeDeferredRulings(now time.Time, c *call) {
	if list := c.deferredRulings(); len(list) > 0 {
		m.takeRulings(now, c.to, list)
		m.pull(now, Rulings, c.to, Records{})
	}
}
