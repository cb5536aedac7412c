package records

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/pki"
)

// MaxAbsenceReports limits the reports in one message.
const MaxAbsenceReports = 256

// silenceWindow and missingShare match the rule by which package health groups the peers that are still listed.
const (
	silenceWindow = 15 * time.Second // members that go silent within this time are assumed to share a cause
	missingShare  = 10               // at least one in this many members must be affected

	// StandingPatience is how long a minority that joined with standing tokens counts as missing.
	StandingPatience = 24 * time.Hour

	// shortLife is how long after joining a member of a standing token may be just a job.
	shortLife = time.Hour

	// maxDowntime is how long after a crash a node still expects the members that it was watching.
	maxDowntime = 24 * time.Hour
)

// An Absence says why a member is not running. It is zero if the member runs, or if nothing is known.
type Absence struct {
	Silent    bool  // it went silent; otherwise, it left gracefully, was forgotten or was dismissed
	Dismissed bool  // it went silent, but no longer counts as missing
	Since     int64 // when that happened, in Unix milliseconds
}

// Inquiry is the absence that a node reports in order to learn the real one. It is older than any other, so the receiver
// corrects it.
var Inquiry = Absence{Since: 1}

// Known reports whether a says why the member is not running.
func (a Absence) Known() bool { return a.Since > Inquiry.Since }

// Left reports whether the member has left gracefully or was forgotten.
func (a Absence) Left() bool { return a.Known() && !a.Died() }

// Died reports whether the member went silent, and has not been forgotten since.
func (a Absence) Died() bool { return a.Silent || a.Dismissed }

// An AbsenceReport informs another node of an absence.
type AbsenceReport struct {
	ID pki.ID
	Absence
}

// Absence returns the latest absence in the records of a member.
func (t *AdmissionTable) Absence(id pki.ID) (a Absence) {
	for _, e := range t.entries {
		if e.id == id && e.Absence.Since > a.Since {
			a = e.Absence
		}
	}
	return a
}

// SetAbsence sets the absence in all records of a member.
func (t *AdmissionTable) SetAbsence(id pki.ID, a Absence) {
	for _, e := range t.entries {
		if e.id == id && e.Absence != a {
			e.Absence = a
			t.markUnsaved(e)
		}
	}
}

// Return ends the absence of a member, and sets whether it is watched.
func (t *AdmissionTable) Return(id pki.ID, watched bool) {
	for _, e := range t.entries {
		if e.id == id && (e.Absence != Absence{} || e.Watched != watched) {
			e.Absence = Absence{}
			e.Watched = watched
			t.markUnsaved(e)
		}
	}
}

// Expect marks the latest record of a running member as expected, and unmarks its others. Members of
// standing tokens are never expected, because they come and go. With the zero record, it unmarks all.
func (t *AdmissionTable) Expect(id pki.ID, latest Admission) {
	for _, e := range t.entries {
		if e.id != id {
			continue
		}
		expected := e.Chain.Hash() == latest.Chain.Hash() && e.Chain.Mode() == pki.Server && !e.Standing()
		signedChanged := false
		if expected {
			signedChanged = t.setSigned(e, latest)
		}
		if signedChanged || e.Expected != expected {
			e.Expected = expected
			t.markUnsaved(e)
		}
	}
}

// setSigned replaces an entry's signed member record with that of r, if r has the same name. It reports whether the
// entry has changed.
func (t *AdmissionTable) setSigned(e *admissionEntry, r Admission) bool {
	if r.Name != e.Name || bytes.Equal(r.Signed.Payload, e.Signed.Payload) {
		return false
	}
	t.bytes -= e.size()
	e.Signed = r.Signed
	t.bytes += e.size()
	return true
}

// Expected returns the expected records of the selected members.
func (t *AdmissionTable) Expected(selected func(pki.ID) bool) (list []Admission) {
	for _, e := range t.entries {
		if e.Expected && selected(e.id) {
			list = append(list, e.Admission)
		}
	}
	return list
}

// Unstarted returns a record of each permanent server that this node saw join, but has never seen run, leave or be forgotten.
func (t *AdmissionTable) Unstarted() (list []Admission) {
	accounted := map[pki.ID]bool{}
	for _, e := range t.entries {
		if e.Expected || e.Absence != (Absence{}) || e.Standing() || e.Chain.Mode() != pki.Server {
			accounted[e.id] = true
		}
	}
	for _, e := range t.entries {
		if e.Witnessed && !accounted[e.id] {
			list = append(list, e.Admission)
		}
	}
	return list
}

// Watch records which members are running, so that the node still expects them after a crash.
func (t *AdmissionTable) Watch(running func(pki.ID) bool) {
	for _, e := range t.entries {
		if watched := running(e.id); watched != e.Watched {
			e.Watched = watched
			t.markUnsaved(e)
		}
	}
}

// Unwatch stops watching the selected members.
func (t *AdmissionTable) Unwatch(selected func(pki.ID) bool) {
	for _, e := range t.entries {
		if e.Watched && selected(e.id) {
			e.Watched = false
			t.markUnsaved(e)
		}
	}
}

// Recover treats the watched members that are not running as having gone silent while the node was
// down, unless that was more than a day ago. It dates the silence as early as it can have begun, so
// that any peer that knows better overrules it.
func (t *AdmissionTable) Recover(now time.Time, running func(pki.ID) bool) {
	var lost []*admissionEntry
	// The node was still running at the latest last-seen time, so no silence can have begun before then.
	var since int64
	for _, e := range t.entries {
		if e.Watched && e.Absence == (Absence{}) && !running(e.id) {
			lost = append(lost, e)
			since = max(since, e.Seen)
		}
	}
	if now.Sub(time.UnixMilli(since)) > maxDowntime {
		return
	}
	for _, e := range lost {
		e.Absence = Absence{Silent: true, Since: since}
		t.markUnsaved(e)
	}
}

// Dismiss stops counting the members that went silent before the given time. It backdates their
// absences, so that these overrule a report of an earlier silence, but not one of the same silence.
func (t *AdmissionTable) Dismiss(before time.Time) {
	for _, e := range t.entries {
		if e.Absence.Silent && e.Absence.Since < before.UnixMilli() {
			e.Absence = Absence{Dismissed: true, Since: max(0, e.Absence.Since-silenceWindow.Milliseconds())}
			t.markUnsaved(e)
		}
	}
}

// Silent returns the records of the server-mode members that went silent, newest record first.
func (t *AdmissionTable) Silent() (list []Admission) {
	for _, e := range slices.Backward(t.entries) {
		if e.Absence.Silent && e.Chain.Mode() == pki.Server {
			list = append(list, e.Admission)
		}
	}
	return list
}

// Missing returns those of the silent members whose loss suggests a partition or an outage, the most
// recently heard first. live holds the server-mode peers that are running. It modifies silent.
//
// A member does not count if it went silent alone, or if a node with its name has joined since. Nodes
// that joined with a standing token are expected to be replaced. Unless the silent members outnumber
// the live ones, such a node counts only until another joins that way, and for at most a day.
func Missing(now time.Time, silent, live []Admission) []Admission {
	// The latest admissions, by name and with any standing token, in Unix milliseconds.
	joinedByName := map[string]int64{}
	var standingJoined int64
	for _, r := range live {
		at := r.Chain.IssuedAt() * 1000
		joinedByName[r.Name] = max(joinedByName[r.Name], at)
		if r.Standing() {
			standingJoined = max(standingJoined, at)
		}
	}

	counted := map[pki.Key]bool{}
	silent = slices.DeleteFunc(silent, func(r Admission) bool {
		duplicate := counted[r.Chain.Subject()]
		counted[r.Chain.Subject()] = true
		return duplicate || joinedByName[r.Name] > r.Absence.Since
	})

	slices.SortStableFunc(silent, func(a, b Admission) int { return cmp.Compare(b.Absence.Since, a.Absence.Since) })
	silent = together(silent)
	if len(silent) <= len(live) {
		replacedBefore := max(standingJoined, now.Add(-StandingPatience).UnixMilli())
		silent = together(slices.DeleteFunc(silent, func(r Admission) bool { return r.Standing() && r.Absence.Since < replacedBefore }))
	}

	// Fewer than one in missingShare members are affected.
	if len(silent)*missingShare < len(silent)+len(live) {
		return nil
	}
	return silent
}

// Departed returns the absent members that are presumed to be finished jobs. They joined with a standing
// token and ran for less than shortLife, or for less than a day and less than they have been absent.
// live holds the remaining servers, including this node.
//
// Young pods behind a partition look the same. A member has therefore not departed if a lasting one went
// silent with it, or if the servers that outlived it are young pods too, apart from at most one.
func (t *AdmissionTable) Departed(now time.Time, absent, live []Admission) map[pki.Key]bool {
	if !slices.ContainsFunc(absent, Admission.Standing) {
		return nil
	}

	joined := map[pki.Key]int64{} // the first admission of each member, because a renewal does not make a member young again
	for _, e := range t.entries {
		joined[e.Chain.Subject()] = min(e.Chain.IssuedAt(), cmp.Or(joined[e.Chain.Subject()], e.Chain.IssuedAt()))
	}

	// youngPodAt reports whether r is a member of a standing token that had joined less than limit before the time at.
	youngPodAt := func(r Admission, at int64, limit time.Duration) bool {
		return r.Standing() && at-1000*cmp.Or(joined[r.Chain.Subject()], r.Chain.IssuedAt()) < limit.Milliseconds()
	}
	shortLived := func(r Admission) bool {
		return youngPodAt(r, r.Absence.Since, min(max(shortLife, now.Sub(time.UnixMilli(r.Absence.Since))), StandingPatience))
	}

	lost := lists.Filter(absent, func(r Admission) bool { return r.Absence.Silent && !shortLived(r) })
	departed := map[pki.Key]bool{}
	for _, r := range lists.Filter(absent, shortLived) {
		at := r.Absence.Since
		// Count the live servers that were not young pods when r went absent. The second count omits only the
		// pods that joined later.
		lasting := lists.Count(live, func(o Admission) bool { return !youngPodAt(o, at, shortLife) })
		outlived := lists.Count(live, func(o Admission) bool { return !youngPodAt(o, at, 0) })
		soleSurvivor := lasting == 1 && outlived == 1
		silentWithIt := func(o Admission) bool {
			return max(at-o.Absence.Since, o.Absence.Since-at) <= silenceWindow.Milliseconds()
		}
		departed[r.Chain.Subject()] = (lasting > 1 || soleSurvivor) && !slices.ContainsFunc(lost, silentWithIt)
	}
	return departed
}

// Standing reports whether the member joined with a standing token.
func (r Admission) Standing() bool {
	_, ok := r.Chain.StandingToken()
	return ok
}

// together returns the members that went silent at about the same time as another. Its argument must
// be sorted by that time, latest first.
func together(silent []Admission) (out []Admission) {
	nearNext := func(i int) bool {
		return i >= 0 && i+1 < len(silent) && silent[i].Absence.Since-silent[i+1].Absence.Since <= silenceWindow.Milliseconds()
	}
	for i, r := range silent {
		if nearNext(i-1) || nearNext(i) {
			out = append(out, r)
		}
	}
	return out
}
