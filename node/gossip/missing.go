package gossip

import (
	"cmp"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/admissions"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

const (
	missingSpacing = 10 * time.Second // between two reports of the missing members to other nodes
	returnPatience = 15 * time.Second // for finding the members that were running before a crash
	departureDelay = 20 * time.Second // for the verdicts on all members that went silent together
)

// Missing describes a server-mode member that went silent together with others. The record of
// admissions keeps that fact after the view has dropped the member, and across restarts.
type Missing struct {
	ID    pki.ID
	Name  string
	Since time.Time // of its last heartbeat
}

// missing returns the missing members, the most recently heard first.
func (m *Machine) missing(now time.Time) []Missing {
	silent := m.silent(now)
	if len(silent) == 0 {
		return nil
	}
	departed := m.departed(now)
	silent = slices.DeleteFunc(silent, func(r admissions.Record) bool { return departed[r.Chain.Subject()] })
	var live []admissions.Record
	for _, e := range m.view.Entries() {
		if e.Server() && running(e) {
			live = append(live, admissionOf(e.Contact, now))
		}
	}
	return lists.Map(admissions.Missing(now, silent, live), missingOf)
}

// silent returns the records of the members that went silent. There are none while the network is
// larger than the view, because a member that returns may find no place in it.
func (m *Machine) silent(now time.Time) []admissions.Record {
	if !m.Whole(now) {
		return nil
	}
	return slices.DeleteFunc(m.admissions.Silent(), func(r admissions.Record) bool { return m.checkChain(now, r.Chain) != nil })
}

func missingOf(r admissions.Record) Missing {
	return Missing{r.Chain.Subject().ID(), r.Name, time.UnixMilli(r.Absence.Since)}
}

// Lost returns the members that are missing or went silent within Settings.DeadKeep, but that the view
// does not list, because of a restart or their age. A member can occur more than once.
func (m *Machine) Lost(now time.Time) []Missing {
	recent := lists.Filter(lists.Map(m.silent(now), missingOf), func(p Missing) bool {
		return now.Sub(p.Since) < cmp.Or(m.cfg.DeadKeep, view.Forget)
	})
	return slices.DeleteFunc(append(recent, m.missing(now)...), func(p Missing) bool {
		e := m.view.Get(p.ID)
		return e != nil && e.Listed()
	})
}

// Expected returns the members that ought to answer queries, but that the view does not list. A view
// that does not hold the whole network cannot tell who is absent.
func (m *Machine) Expected(now time.Time) []admissions.Record {
	if !m.Whole(now) {
		return nil
	}
	unlisted := m.admissions.Expected(func(id pki.ID) bool { e := m.view.Get(id); return e == nil || !e.Listed() })
	return lists.Filter(unlisted, func(r admissions.Record) bool { return m.checkChain(now, r.Chain) == nil })
}

// expect records a running member for Expected. Clients rely on servers, because g2g forget skips them.
func (m *Machine) expect(now time.Time, c *view.Contact) {
	if m.mode() == pki.Server {
		m.admissions.Expect(c.ID, admissionOf(c, now))
	}
}

func running(e *view.Entry) bool { return e != nil && (e.State == view.Alive || e.State == view.Late) }

// watchMembers saves which members are running. A node that crashes cannot judge those that fail
// with it or just before it, so it counts the ones that it does not find again as silent.
func (m *Machine) watchMembers(now time.Time) {
	a, whole := &m.admissions, m.Whole(now)
	isRunning := func(id pki.ID) bool { e := m.view.Get(id); return running(e) && e.Server() }
	if !a.recoverAt.IsZero() && now.After(a.recoverAt) {
		a.Recover(now, isRunning)
		a.recoverAt = time.Time{}
	}
	if a.recoverAt.IsZero() && !m.left {
		a.Watch(func(id pki.ID) bool { return whole && m.mode() == pki.Server && isRunning(id) })
	}
}

// unwatchMembers runs at a graceful stop. Members can leave while the node is stopped, so it goes on
// expecting only those that are already late, or that it has not found since a crash.
func (m *Machine) unwatchMembers() {
	m.admissions.Unwatch(func(id pki.ID) bool { e := m.view.Get(id); return e != nil && e.State == view.Alive })
}

// reportMissing pushes the missing members to some active peers, which may have been stopped when
// those went silent, or may know that they have left since. If none has been missing for a while, it
// dismisses the old silences, so that they do not add up or resurface when the network shrinks.
func (m *Machine) reportMissing(now time.Time) {
	a := &m.admissions
	if now.Before(a.nextReport) {
		return
	}
	a.nextReport = now.Add(missingSpacing)
	m.watchMembers(now)
	missing := m.missing(now)
	m.pruneCache(now, missing)
	if len(missing) == 0 {
		if now.Sub(a.lastMissing) > view.Forget {
			a.Dismiss(now.Add(-view.Forget))
		}
		return
	}
	a.lastMissing = now
	var req PushRequest
	for _, p := range missing[:min(len(missing), admissions.MaxReports)] {
		req.Absences = append(req.Absences, admissions.Report{ID: p.ID, Absence: a.Absence(p.ID)})
	}
	for _, id := range m.pushTargets(now, &recordTable{feature: view.FeatureAbsences, fanOut: fanOut}, m.id) {
		m.send(now, id, req)
	}
}

// takeAbsences adopts the reports that are newer than this node's knowledge, and corrects the older
// ones. It ignores reports about members that it sees running or has no record of.
func (m *Machine) takeAbsences(now time.Time, from pki.ID, reports []admissions.Report) {
	var newer []admissions.Report
	for _, r := range reports {
		own := m.admissions.Absence(r.ID)
		since := min(r.Since, now.UnixMilli()) // a report from the future would override all later ones
		switch {
		case r.ID == m.id || running(m.view.Get(r.ID)):
		case own.Since > r.Since:
			newer = append(newer, admissions.Report{ID: r.ID, Absence: own})
		case own.Since < since:
			m.admissions.SetAbsence(r.ID, admissions.Absence{Silent: r.Silent, Since: since})
		}
	}
	if len(newer) > 0 && m.view.Get(from) != nil {
		m.send(now, from, PushRequest{Absences: newer})
	}
}

// departed returns the short-lived members that are presumed to have finished, among those that are
// silent and the given absent ones. See [admissions.Table.Departed].
func (m *Machine) departed(now time.Time, absent ...admissions.Record) map[pki.Key]bool {
	var live []admissions.Record
	if m.mode() == pki.Server {
		live = append(live, admissionOf(m.ownRecord, now))
	}
	for _, e := range m.view.Entries() {
		if !e.Server() {
			continue
		}
		r := admissionOf(e.Contact, e.Born())
		diedSilently := e.State == view.Dead && e.Reason == "silent" && e.Listed()
		cutOff := running(e) && e.Unreachable
		if diedSilently || cutOff {
			r.Absence = admissions.Absence{Silent: true, Since: r.Seen}
			absent = append(absent, r)
		}
		responds := running(e) && !e.Unreachable
		// A permanent server counts while it restarts, or finished jobs would look like lost pods again.
		willReturn := !r.Standing() && e.State != view.Evicted && len(m.active.ids) > 0
		if responds || willReturn {
			live = append(live, r)
		}
	}
	return m.admissions.Departed(now, append(absent, m.silent(now)...), live)
}

// pruneCache drops the addresses of departed and former members, which would otherwise take the dials
// that heal a partition, and delay the catch-up after a restart. One that returns calls this node.
func (m *Machine) pruneCache(now time.Time, missing []Missing) {
	// Only a connected node with a whole view can conclude that a member which it does not list is gone.
	informed := m.Whole(now) && len(m.active.ids) > 0 && m.admissions.recoverAt.IsZero()
	var absent []admissions.Record
	for _, a := range m.cache.entries {
		r, e := m.admissions.Get(a.Chain), m.view.Get(a.ID)
		gone := informed
		if e != nil {
			r.Seen = e.Born().UnixMilli()
			gone = e.State.Fallen()
		}
		if !r.Chain.IsZero() && gone && now.Sub(time.UnixMilli(r.Seen)) > departureDelay {
			r.Absence = admissions.Absence{Since: r.Seen}
			absent = append(absent, r)
		}
	}
	if len(absent) == 0 {
		return
	}
	departed := m.departed(now, absent...)
	// The other side of a partition keeps dialing a permanent server. Without one, both sides could give up.
	permanent := func(c *view.Contact) bool { return c.Mode == pki.Server && !admissionOf(c, now).Standing() }
	anchored := permanent(m.ownRecord) || slices.ContainsFunc(m.view.Entries(), func(e *view.Entry) bool {
		return running(e) && !e.Unreachable && permanent(e.Contact)
	})
	for _, r := range absent {
		id := r.Chain.Subject().ID()
		replaced := informed && r.Standing() && now.Sub(time.UnixMilli(r.Seen)) > admissions.StandingPatience &&
			!slices.ContainsFunc(missing, func(p Missing) bool { return p.ID == id })
		finished := departed[r.Chain.Subject()] || replaced
		safeToDrop := anchored && finished
		if safeToDrop || m.checkChain(now, r.Chain) != nil {
			m.cache.drop(id)
		}
	}
}
