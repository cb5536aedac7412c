package gossip

import (
	"cmp"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/admissions"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/node/tokens"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// Saves that are not urgent are a second apart, plus this much per record, because a full table is
// often rewritten.
const savePausePerAdmission = 5 * time.Millisecond

// admissionRecord is the table of admissions and the state of saving it.
type admissionRecord struct {
	*admissions.Table
	due      bool // save at the end of this turn
	nextSave time.Time

	history *allow.History // nil if it has to be rebuilt

	nextReport  time.Time // of the missing members
	lastMissing time.Time // when members were last missing, or the start
	recoverAt   time.Time // when the members from before the start are overdue; zero afterward
}

// openAdmissions loads the table. If the node has run before but has no intact file, the table
// starts with the chains in its other files and is marked as incomplete.
func (m *Machine) openAdmissions(now time.Time, saved Saved) {
	if saved.Admissions.Rewrite && saved.Own.Incarnation != 0 {
		saved.Admissions.Since = now.UnixMilli()
	}
	m.admissions = admissionRecord{Table: admissions.New(saved.Admissions), due: true, lastMissing: now, recoverAt: now.Add(returnPatience)}
	newestFirst := slices.SortedFunc(slices.Values(saved.Claims), func(a, b tokens.ClaimRecord) int {
		return cmp.Compare(b.At, a.At)
	})
	for _, c := range newestFirst[:min(len(newestFirst), admissions.Max/2)] { // an older version may have run since
		if chain, err := pki.VerifyChainKnowing(c.Chain, m.cfg.Genesis, admissions.Trusted{}); err == nil {
			m.recordAdmission(admissions.Record{Chain: chain, Seen: c.At * 1000, Witnessed: true})
		}
	}
}

// laterRoot reports whether c admits a root other than the first node, whose admission has the time of
// the genesis record.
func (m *Machine) laterRoot(c pki.Chain) bool {
	return c.Depth() == 1 && c.IssuedAt() > m.cfg.Genesis.CreatedAt
}

// recordAdmission stores r. It reports the first sight of a root that joined after this node.
func (m *Machine) recordAdmission(r admissions.Record) {
	if m.cfg.NoAdmissions || !m.admissions.Add(r) {
		return
	}
	own := m.cfg.Chain
	newRoot := m.laterRoot(r.Chain) && r.Chain.IssuedAt() >= own.IssuedAt() && r.Chain.Subject() != own.Member(0)
	if newRoot {
		m.emitEvent(Notice{Kind: KindRoles, Severity: Warning, Peer: r.Chain.Subject().ID(), Name: r.Name,
			Detail: "joined as a root with the founder key; it may admit members and grant every role"})
	}
	if _, err := m.rulings.Set().Judge(r.Chain); err != nil && m.admissions.history != nil {
		m.admissions.history = nil
		m.distances.ContactsChanged() // the driver reads the history with the order
	}
}

// EvictionHistory returns the evicted chains that members are known to have used. The result is
// immutable, and is replaced when it changes.
func (m *Machine) EvictionHistory() *allow.History {
	if m.rulings.Set().IsEmpty() {
		return nil
	}
	if m.admissions.history == nil {
		records := lists.Map(m.rulings.All(), func(s rulings.Sealed) pki.Ruling { return s.Ruling })
		m.admissions.history = allow.NewHistory(records)
		for _, r := range m.admissions.All().Records {
			if r.Used() {
				m.admissions.history.Add(r.Chain)
			}
		}
	}
	return m.admissions.history
}

func admissionOf(c *view.Contact, seen time.Time) admissions.Record {
	return admissions.Record{Chain: c.Chain, Name: c.Name, Signed: c.Sealed, Seen: seen.UnixMilli()}
}

// recordMember stores the admission in a member record. See admissions.Record for witnessed.
func (m *Machine) recordMember(now time.Time, c *view.Contact, witnessed bool) {
	r := admissionOf(c, now)
	r.Witnessed = witnessed
	m.recordAdmission(r)
}

// Accepted records the chain on a member's new connection, if that member may be listed as evicted.
// Its member record can take seconds to arrive, and does not if the member only makes one call.
func (m *Machine) Accepted(now time.Time, c pki.Chain) {
	id := c.Subject().ID()
	e := m.view.Get(id)
	listedWithOtherChain := e != nil && e.Chain.Hash() != c.Hash()
	namedInRevocation := e == nil && m.rulings.Set().Names(id)
	if listedWithOtherChain || namedInRevocation {
		m.recordAdmission(admissions.Record{Chain: c, Seen: now.UnixMilli(), Witnessed: true})
	}
}

// RecordAdmissions stores admissions that other nodes reported.
func (m *Machine) RecordAdmissions(now time.Time, reported []admissions.Record) {
	for _, r := range reported {
		r.Former = nil // unproven, so they must not take the place of names that this node sees
		m.recordAdmission(r)
	}
	m.saveAdmissions(now, true)
}

// SetListed names the IDs in this node's allow lists. A full table keeps their evicted admissions.
func (m *Machine) SetListed(ids []pki.ID) { m.admissions.Listed = ids }

// refreshAdmissions copies the last-seen times from the view, and drops outdated records.
func (m *Machine) refreshAdmissions(now time.Time) {
	if m.cfg.NoAdmissions {
		return
	}
	for _, e := range m.view.Entries() {
		m.recordAdmission(admissionOf(e.Contact, e.Born()))
	}
	m.admissions.Prune(now, m.rulings.Set())
}

// saveAdmissions saves the table at the end of this turn, if that is urgent or due.
func (m *Machine) saveAdmissions(now time.Time, urgent bool) {
	due := m.admissions.Unsaved() && !now.Before(m.admissions.nextSave)
	if urgent || due {
		pause := time.Second + time.Duration(m.admissions.Len())*savePausePerAdmission
		m.admissions.due = true
		m.admissions.nextSave = now.Add(pause)
	}
}

// Admissions returns the members that this node knows of, present or absent. The first record is
// the node's own.
func (m *Machine) Admissions(now time.Time) admissions.Log {
	own := admissionOf(m.ownRecord, now)
	own.Running = !m.left
	l := m.admissions.All()
	l.Records = slices.Insert(l.Records, 0, own)
	index := make(map[pki.ChainPin]int, len(l.Records))
	for i, r := range l.Records {
		index[r.Chain.Pin()] = i
	}
	for _, e := range m.view.Entries() {
		r := admissionOf(e.Contact, e.Born())
		r.Running = running(e)
		if i, ok := index[r.Chain.Pin()]; ok {
			l.Records[i] = l.Records[i].Merge(r)
		} else {
			l.Records = append(l.Records, r)
		}
	}
	return l
}
