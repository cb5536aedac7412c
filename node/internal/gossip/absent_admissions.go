package gossip

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// Saves that are not urgent are a second apart, plus this much per record, because a full table is
// often rewritten.
const savePausePerAdmission = 5 * time.Millisecond

// openAdmissions loads the table. If the node has run before but has no intact file, the table
// starts with the chains in its other files and is marked as incomplete.
func (am *absentMembers) openAdmissions(now time.Time, saved Saved) {
	if saved.Admissions.Rewrite && saved.Own.Incarnation != 0 {
		saved.Admissions.Since = now.UnixMilli()
	}
	am.table = records.NewAdmissionTable(saved.Admissions)
	am.saveDue = true
	newestFirst := slices.SortedFunc(slices.Values(saved.Claims), func(a, b records.ClaimRecord) int {
		return cmp.Compare(b.At, a.At)
	})
	// The claims name members that the table may lack, because it was lost or is younger than they are.
	for _, c := range newestFirst[:min(len(newestFirst), records.MaxAdmissions/2)] {
		if chain, err := pki.VerifyChainKnowing(c.Chain, am.cfg.Genesis, records.TrustedLinks{}); err == nil {
			am.recordAdmission(records.Admission{Chain: chain, Seen: c.At * 1000, Witnessed: true})
		}
	}
}

// laterRoot reports whether c admits a root other than the first node, whose admission has the time of
// the genesis record.
func laterRoot(genesis pki.Genesis, c pki.Chain) bool {
	return c.Depth() == 1 && c.IssuedAt() > genesis.CreatedAt
}

// recordAdmission stores r. It reports the first sight of a root that joined after this node.
func (am *absentMembers) recordAdmission(r records.Admission) {
	if am.cfg.NoAdmissions || !am.table.Add(r) {
		return
	}
	own := am.cfg.Chain
	newRoot := laterRoot(am.cfg.Genesis, r.Chain) && r.Chain.IssuedAt() >= own.IssuedAt() && r.Chain.Subject() != own.Member(0)
	if newRoot {
		am.host.emitEvent(Event{Kind: KindRoles, Severity: Warning, Peer: r.Chain.Subject().ID(), Name: r.Name,
			Detail: "joined as a root with the founder key; it may admit members and grant every role"})
	}
	// The history of evictions lists the revoked chains, so a revoked chain makes it outdated.
	if _, err := am.revocations.Set().Judge(r.Chain); err != nil && am.history != nil {
		am.outdateHistory()
		am.host.orderChanged() // the driver reads the history with the order
	}
}

// recordChain stores a chain that its owner has just presented to this node.
func (am *absentMembers) recordChain(now time.Time, c pki.Chain) {
	am.recordAdmission(records.Admission{Chain: c, Seen: now.UnixMilli(), Witnessed: true})
}

// outdateHistory has the history of evictions rebuilt when it is next needed.
func (am *absentMembers) outdateHistory() { am.history = nil }

// evictionHistory returns the evicted chains that members are known to have used. See [Machine.EvictionHistory].
func (am *absentMembers) evictionHistory() *allow.History {
	if am.revocations.Set().IsEmpty() {
		return nil
	}
	if am.history == nil {
		records := lists.Map(am.revocations.All(), func(s records.SignedRevocation) pki.Revocation { return s.Revocation })
		am.history = allow.NewHistory(records)
		for _, r := range am.table.All().Records {
			if r.Used() {
				am.history.Add(r.Chain)
			}
		}
	}
	return am.history
}

// admissionOf returns the admission record for the owner of c, who was last seen at the given time.
func admissionOf(c *view.MemberRecord, seen time.Time) records.Admission {
	return records.Admission{Chain: c.Chain, Name: c.Name, Signed: c.Envelope, Seen: seen.UnixMilli()}
}

// recordMember stores the admission in a member record. See records.Admission for witnessed.
func (am *absentMembers) recordMember(now time.Time, c *view.MemberRecord, witnessed bool) {
	r := admissionOf(c, now)
	r.Witnessed = witnessed
	am.recordAdmission(r)
}

// noteConnection records the chain on a member's new connection, if that member may be listed as evicted. See
// [Machine.Accepted].
func (am *absentMembers) noteConnection(now time.Time, c pki.Chain) {
	id := c.Subject().ID()
	e := am.view.Get(id)
	heldWithOtherChain := e != nil && e.Chain.Hash() != c.Hash()
	namedInRevocation := e == nil && am.revocations.Set().Names(id)
	if heldWithOtherChain || namedInRevocation {
		am.recordChain(now, c)
	}
}

// recordAdmissions stores admissions that other nodes reported.
func (am *absentMembers) recordAdmissions(now time.Time, reported []records.Admission) {
	for _, r := range reported {
		r.Former = nil // reported former names are unproven, and must not displace those that this node has seen
		am.recordAdmission(r)
	}
	am.saveAdmissions(now, true)
}

// setListed names the IDs in this node's allow lists. See [Machine.SetListed].
func (am *absentMembers) setListed(ids []pki.ID) { am.table.Listed = ids }

// refreshAdmissions copies the last-seen times from the view, and drops outdated records.
func (am *absentMembers) refreshAdmissions(now time.Time) {
	if am.cfg.NoAdmissions {
		return
	}
	for _, e := range am.view.Entries() {
		am.recordAdmission(admissionOf(e.MemberRecord, e.Born()))
	}
	am.table.Prune(now, am.revocations.Set())
}

// saveAdmissions saves the table at the end of this turn, if that is urgent or due.
func (am *absentMembers) saveAdmissions(now time.Time, urgent bool) {
	due := am.table.Unsaved() && !now.Before(am.nextSave)
	if urgent || due {
		pause := time.Second + time.Duration(am.table.Len())*savePausePerAdmission
		am.saveDue = true
		am.nextSave = now.Add(pause)
	}
}

// saveUnsaved saves the table at the end of this turn, if it has changed.
func (am *absentMembers) saveUnsaved(now time.Time) { am.saveAdmissions(now, am.table.Unsaved()) }

// completeSave adds the changes of the table to a turn's save, if they are due.
func (am *absentMembers) completeSave(s *Save) {
	if am.saveDue {
		s.Admissions = am.table.Changes(am.host.hasLeft())
		am.saveDue = false
	}
}

// known returns the members that this node knows of, present or absent. See [Machine.Admissions].
func (am *absentMembers) known(now time.Time) records.AdmissionLog {
	own := admissionOf(am.host.MemberRecord(), now)
	own.Running = !am.host.hasLeft()
	all := am.table.All()
	all.Records = slices.Insert(all.Records, 0, own)
	index := make(map[pki.ChainPin]int, len(all.Records))
	for i, r := range all.Records {
		index[r.Chain.Pin()] = i
	}
	for _, e := range am.view.Entries() {
		r := admissionOf(e.MemberRecord, e.Born())
		r.Running = running(e)
		if i, ok := index[r.Chain.Pin()]; ok {
			all.Records[i] = all.Records[i].Merge(r)
		} else {
			all.Records = append(all.Records, r)
		}
	}
	return all
}

// namesakes returns the current record of each member that text can refer to. See [Machine.Namesakes].
func (am *absentMembers) namesakes(now time.Time, text string) []records.Admission {
	if text == "" {
		return nil
	}
	selected := am.selector(text)
	known := am.table.ByMember(selected)

	// The table lacks this node, and a full one can lack members of the view.
	add := func(c *view.MemberRecord, seen time.Time, running bool) {
		if !selected(c.ID) && c.Name != text {
			return
		}
		r := admissionOf(c, seen)
		r.Running = running
		known[c.ID] = append(known[c.ID], r)
	}
	add(am.host.MemberRecord(), now, true)
	for _, e := range am.view.Entries() {
		add(e.MemberRecord, e.Born(), running(e))
	}

	var current []records.Admission
	for _, id := range slices.SortedFunc(maps.Keys(known), pki.ID.Compare) {
		current = append(current, records.CurrentAdmission(known[id]))
	}
	return current
}

// selector returns a test for the members that have or had the name text, or whose ID begins with it.
func (am *absentMembers) selector(text string) func(pki.ID) bool {
	if wanted, err := pki.ParseID(text); err == nil {
		return func(id pki.ID) bool { return id == wanted }
	}
	if pki.CheckName(text) != nil { // formatting every ID is slow, so only a prefix does it
		return func(id pki.ID) bool { return id.HasPrefix(text) }
	}
	named := am.table.Named(text)
	return func(id pki.ID) bool { return named[id] }
}
