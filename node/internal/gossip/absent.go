package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// absentHost is what absentMembers needs from the machine.
type absentHost interface {
	host
	Whole(now time.Time) bool
	saveCache(now time.Time)
	orderChanged()
}

// absentMembers is the part that remembers members after the view has dropped them. It keeps the record of
// admissions, and decides from it which members are missing and which have finished.
type absentMembers struct {
	part[absentHost]
	revocations *records.RevocationTable // read only; signedRecords changes it

	table    *records.AdmissionTable
	saveDue  bool // save at the end of this turn
	nextSave time.Time

	history *allow.History // nil if it has to be rebuilt

	nextReport  time.Time // of the missing members
	lastMissing time.Time // when members were last missing, or the start
	recoverAt   time.Time // when the members from before the start are overdue; zero afterward

	connectedAt time.Time // when the node first had an active peer
	inquired    bool      // see inquire
}

// newAbsentMembers loads the saved record of admissions. It only reads revocationRecords.
func newAbsentMembers(p part[absentHost], revocationRecords *records.RevocationTable, now time.Time, saved Saved) *absentMembers {
	am := &absentMembers{part: p, revocations: revocationRecords, lastMissing: now, recoverAt: now.Add(returnPatience)}
	am.openAdmissions(now, saved)
	return am
}

const (
	missingSpacing = 10 * time.Second // between two reports of the missing members to other nodes
	returnPatience = 15 * time.Second // for finding the members that were running before a crash
	inquiryDelay   = 2 * time.Second  // for hearing from the running members after a start
	departureDelay = 20 * time.Second // for the verdicts on all members that went silent together
)

// Missing describes a server-mode member that went silent together with others. The record of
// admissions keeps that fact after the view has dropped the member, and across restarts.
//
// Only a silence that this node or a peer has witnessed counts, except after a crash; see watchMembers. The record
// of admissions cannot serve as a roster: most members in it may be long gone, and a node that was stopped cannot
// know which of them left.
type Missing struct {
	ID    pki.ID
	Name  string
	Since time.Time // of its last heartbeat
}

// missing returns the missing members, the most recently heard first.
func (am *absentMembers) missing(now time.Time) []Missing {
	silent := am.silent(now)
	if len(silent) == 0 {
		return nil
	}
	departed := am.departed(now)
	silent = slices.DeleteFunc(silent, func(r records.Admission) bool { return departed[r.Chain.Subject()] })
	var live []records.Admission
	for _, e := range am.view.Entries() {
		if e.Server() && running(e) {
			live = append(live, admissionOf(e.MemberRecord, now))
		}
	}
	return lists.Map(records.Missing(now, silent, live), missingOf)
}

// silent returns the records of the members that went silent. There are none while the network is
// larger than the view, because a member that returns may find no place in it.
func (am *absentMembers) silent(now time.Time) []records.Admission {
	if !am.host.Whole(now) {
		return nil
	}
	return slices.DeleteFunc(am.table.Silent(), func(r records.Admission) bool { return checkChain(now, am.revocations, r.Chain) != nil })
}

func missingOf(r records.Admission) Missing {
	return Missing{r.Chain.Subject().ID(), r.Name, time.UnixMilli(r.Absence.Since)}
}

// lost returns the members that are missing or went silent within Settings.DeadKeep, but that the view does not
// list, because of a restart or their age. See [Machine.Lost].
func (am *absentMembers) lost(now time.Time) []Missing {
	recent := lists.Filter(lists.Map(am.silent(now), missingOf), func(p Missing) bool {
		return now.Sub(p.Since) < cmp.Or(am.cfg.DeadKeep, view.Forget)
	})
	return slices.DeleteFunc(append(recent, am.missing(now)...), func(p Missing) bool {
		e := am.view.Get(p.ID)
		return e != nil && e.Listed()
	})
}

// expected returns the members that ought to answer queries, but that the view does not list. See
// [Machine.Expected].
func (am *absentMembers) expected(now time.Time) []records.Admission {
	if !am.host.Whole(now) {
		return nil
	}
	unlisted := am.table.Expected(func(id pki.ID) bool { e := am.view.Get(id); return e == nil || !e.Listed() })
	return lists.Filter(unlisted, func(r records.Admission) bool { return checkChain(now, am.revocations, r.Chain) == nil })
}

// unstarted returns the members that have joined but never run. See [Machine.Unstarted].
func (am *absentMembers) unstarted(now time.Time) []records.Admission {
	if am.mode() != pki.Server || !am.host.Whole(now) { // as for expected, only such a node can tell
		return nil
	}
	return lists.Filter(am.table.Unstarted(), func(r records.Admission) bool {
		return r.Chain.Subject().ID() != am.id && checkChain(now, am.revocations, r.Chain) == nil
	})
}

// unlisted counts the servers that g2g doctor --all reports as absent, but that the view does not list.
func (am *absentMembers) unlisted(now time.Time) int {
	absent := map[pki.ID]bool{}
	for _, r := range slices.Concat(am.expected(now), am.unstarted(now)) {
		absent[r.Chain.Subject().ID()] = true
	}
	for _, m := range am.lost(now) {
		absent[m.ID] = true
	}
	if len(absent) == 0 {
		return 0
	}

	for key, finished := range am.departed(now) {
		if finished {
			delete(absent, key.ID())
		}
	}
	maps.DeleteFunc(absent, func(id pki.ID, _ bool) bool { e := am.view.Get(id); return e != nil && e.Listed() })
	return len(absent)
}

// expect records a running member for [Machine.Expected]. A client-mode node records none and relies on the servers,
// because g2g forget skips clients.
func (am *absentMembers) expect(now time.Time, c *view.MemberRecord) {
	if am.mode() == pki.Server {
		am.table.Expect(c.ID, admissionOf(c, now))
	}
}

// noteReturn records that a member is alive, for the first time or again.
func (am *absentMembers) noteReturn(now time.Time, e *view.Entry) {
	am.expect(now, e.MemberRecord)
	am.table.Return(e.ID, e.Server() && am.mode() == pki.Server)
}

// noteSilence records that a member has been declared dead because nothing was heard from it since the given time.
func (am *absentMembers) noteSilence(id pki.ID, since time.Time) {
	am.table.SetAbsence(id, records.Absence{Silent: true, Since: since.UnixMilli()})
}

// noteLeave records that a member has left gracefully, and so is not missing.
func (am *absentMembers) noteLeave(now time.Time, id pki.ID) {
	am.table.SetAbsence(id, records.Absence{Since: now.UnixMilli()})
}

// watchMembers saves which members are running. A node that crashes cannot declare dead the members that fail with it
// or just before it. After its restart, it therefore counts as silent the saved members that it does not find again.
func (am *absentMembers) watchMembers(now time.Time) {
	whole := am.host.Whole(now)
	isRunning := func(id pki.ID) bool { e := am.view.Get(id); return running(e) && e.Server() }
	if !am.recoverAt.IsZero() && now.After(am.recoverAt) {
		am.table.Recover(now, isRunning)
		am.recoverAt = time.Time{}
	}
	if am.recoverAt.IsZero() && !am.host.hasLeft() {
		am.table.Watch(func(id pki.ID) bool { return whole && am.mode() == pki.Server && isRunning(id) })
	}
}

// unwatchMembers runs at a graceful stop. Members can leave while the node is stopped, so it goes on
// expecting only those that are already late, or that it has not found since a crash.
func (am *absentMembers) unwatchMembers() {
	am.table.Unwatch(func(id pki.ID) bool { e := am.view.Get(id); return e != nil && e.State == view.Alive })
}

// reportMissing pushes the missing members to some active peers, which may have been stopped when
// those went silent, or may know that they have left since. If none has been missing for a while, it
// dismisses the old silences, so that they do not add up or resurface when the network shrinks.
func (am *absentMembers) reportMissing(now time.Time) {
	if now.Before(am.nextReport) {
		return
	}
	am.nextReport = now.Add(missingSpacing)
	am.watchMembers(now)
	missing := am.missing(now)
	am.pruneCache(now, missing)
	if len(missing) == 0 {
		if now.Sub(am.lastMissing) > view.Forget {
			am.table.Dismiss(now.Add(-view.Forget))
		}
		return
	}
	am.lastMissing = now
	var req PushRequest
	for _, p := range missing[:min(len(missing), records.MaxAbsenceReports)] {
		req.Absences = append(req.Absences, records.AbsenceReport{ID: p.ID, Absence: am.table.Absence(p.ID)})
	}
	everyPeer := func(*view.Entry) bool { return true }
	for _, id := range am.pushTargets(fanOut, everyPeer) {
		am.host.send(now, id, req)
	}
}

// inquire asks some active peers, once after a start, about the servers that have vanished while this node was stopped.
// Gossip brings no news of those, but queries must tell the ones that have left from the dead.
func (am *absentMembers) inquire(now time.Time) {
	if am.inquired || len(am.host.ActivePeers()) == 0 {
		return
	}
	if am.connectedAt.IsZero() {
		am.connectedAt = now
	}
	if now.Sub(am.connectedAt) < inquiryDelay {
		return
	}
	am.inquired = true

	var req PushRequest
	for _, r := range am.expected(now) {
		if !r.Absence.Known() && len(req.Absences) < records.MaxAbsenceReports {
			req.Absences = append(req.Absences, records.AbsenceReport{ID: r.Chain.Subject().ID(), Absence: records.Inquiry})
		}
	}
	if len(req.Absences) == 0 {
		return
	}
	for _, id := range am.pushTargets(fanOut, (*view.Entry).Server) {
		am.host.send(now, id, req)
	}
}

// takeAbsences adopts the reports that are newer than this node's knowledge, and corrects the older
// ones. It ignores reports about members that it sees running or has no record of.
//
// Absences are not signed, because a server-mode member can already clear the resulting reports with g2g forget,
// and cannot make a running member count as missing.
func (am *absentMembers) takeAbsences(now time.Time, from pki.ID, reports []records.AbsenceReport) {
	var corrections []records.AbsenceReport
	for _, r := range reports {
		own := am.table.Absence(r.ID)
		since := min(r.Since, now.UnixMilli()) // a report from the future would override all later ones
		switch {
		case r.ID == am.id || running(am.view.Get(r.ID)):
		case own.Since > r.Since:
			corrections = append(corrections, records.AbsenceReport{ID: r.ID, Absence: own})
		case own.Since < since && r.Known():
			am.table.SetAbsence(r.ID, records.Absence{Silent: r.Silent, Dismissed: r.Dismissed, Since: since})
		}
	}
	if len(corrections) > 0 && am.view.Get(from) != nil {
		am.host.send(now, from, PushRequest{Absences: corrections})
	}
}

// departed returns the short-lived members that are presumed to have finished, among those that are
// silent and the given absent ones. See [records.AdmissionTable.Departed].
func (am *absentMembers) departed(now time.Time, absent ...records.Admission) map[pki.Key]bool {
	var live []records.Admission
	if am.mode() == pki.Server {
		live = append(live, admissionOf(am.host.MemberRecord(), now))
	}
	for _, e := range am.view.Entries() {
		if !e.Server() {
			continue
		}
		r := admissionOf(e.MemberRecord, e.Born())
		diedSilently := e.State == view.Dead && e.Reason == "silent" && e.Listed()
		cutOff := running(e) && e.Unreachable
		if diedSilently || cutOff {
			r.Absence = records.Absence{Silent: true, Since: r.Seen}
			absent = append(absent, r)
		}
		responds := running(e) && !e.Unreachable
		// A permanent server counts while it restarts, or finished jobs would look like lost pods again.
		willReturn := !r.Standing() && e.State != view.Evicted && len(am.host.ActivePeers()) > 0
		if responds || willReturn {
			live = append(live, r)
		}
	}
	return am.table.Departed(now, append(absent, am.silent(now)...), live)
}

// pruneCache drops the addresses of departed and former members, which would otherwise take the dials
// that heal a partition, and delay the catch-up after a restart. A member that returns calls this node.
func (am *absentMembers) pruneCache(now time.Time, missing []Missing) {
	// Only a connected node with a whole view can conclude that a member which it does not list is gone.
	informed := am.host.Whole(now) && len(am.host.ActivePeers()) > 0 && am.recoverAt.IsZero()
	var absent []records.Admission
	for _, a := range am.cache.entries {
		r, e := am.table.Get(a.Chain), am.view.Get(a.ID)
		gone := informed
		if e != nil {
			r.Seen = e.Born().UnixMilli()
			gone = e.State.Fallen()
		}
		if !r.Chain.IsZero() && gone && now.Sub(time.UnixMilli(r.Seen)) > departureDelay {
			r.Absence = records.Absence{Since: r.Seen}
			absent = append(absent, r)
		}
	}
	if len(absent) == 0 {
		return
	}

	departed := am.departed(now, absent...)
	// The other side of a partition keeps dialing a permanent server. If this side has no such server, it keeps
	// the addresses, because otherwise both sides could stop dialing.
	permanent := func(c *view.MemberRecord) bool { return c.Mode == pki.Server && !admissionOf(c, now).Standing() }
	hasPermanentServer := permanent(am.host.MemberRecord()) || slices.ContainsFunc(am.view.Entries(), func(e *view.Entry) bool {
		return running(e) && !e.Unreachable && permanent(e.MemberRecord)
	})

	for _, r := range absent {
		id := r.Chain.Subject().ID()
		replaced := informed && r.Standing() && now.Sub(time.UnixMilli(r.Seen)) > records.StandingPatience &&
			!slices.ContainsFunc(missing, func(p Missing) bool { return p.ID == id })
		finished := departed[r.Chain.Subject()] || replaced
		safeToDrop := hasPermanentServer && finished
		if safeToDrop || checkChain(now, am.revocations, r.Chain) != nil {
			am.cache.drop(id)
		}
	}
}

// forget stops listing and dialing a peer that is dead, missing or has left, and reports whether the peer was
// listed or missing. See [Machine.Forget].
func (am *absentMembers) forget(now time.Time, id, sender pki.ID, mode pki.Mode) (bool, error) {
	e, absence := am.view.Get(id), am.table.Absence(id)
	inView := e != nil && e.State != view.Unheard
	expected := len(am.table.Expected(func(other pki.ID) bool { return other == id })) > 0
	unstarted := slices.ContainsFunc(am.unstarted(now), func(r records.Admission) bool { return r.Chain.Subject().ID() == id })
	missing := absence.Silent || expected || unstarted || am.unaccounted(now, id)
	switch {
	case id == am.id:
		return false, fmt.Errorf("%s is running", am.cfg.Name)
	case !inView && !missing, inView && e.State == view.Evicted:
		return false, nil
	case inView && !e.State.Fallen():
		return false, fmt.Errorf("%s is %s there", e.Name, e.State)
	case sender != am.id && mode != pki.Server:
		// A client may not make this node forget a peer, but its request is no error if there is nothing to forget.
		if !missing && !e.Listed() {
			return false, nil
		}
		return false, errors.New("only server-mode members can make other nodes forget a peer")
	}

	am.cache.drop(id)
	am.host.saveCache(now)
	am.table.SetAbsence(id, records.Absence{Since: max(now.UnixMilli(), absence.Since+1)})
	am.table.Expect(id, records.Admission{})
	am.saveAdmissions(now, true)

	formerState := "missing"
	unlisted := false
	if inView {
		unlisted = am.view.Unlist(e)
	}
	if unlisted {
		formerState = e.State.String()
	} else if !missing {
		return false, nil
	}

	am.emit(KindForgotten, Info, id, "removed with g2g forget (was %s) at the request of %s", formerState, sender.Short())
	return true, nil
}

// unaccounted reports whether the view is not whole, and a permanent server is known but has not left or been forgotten.
// A retirement waits for such a server, so it must be possible to forget it.
func (am *absentMembers) unaccounted(now time.Time, id pki.ID) bool {
	if am.host.Whole(now) || am.table.Absence(id).Left() {
		return false
	}
	return slices.ContainsFunc(am.table.All().Records, func(r records.Admission) bool {
		return r.Chain.Subject().ID() == id && r.Chain.Mode() == pki.Server && !r.Standing()
	})
}
