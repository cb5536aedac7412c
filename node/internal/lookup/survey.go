package lookup

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

// Reasons why a member was not checked, besides those of [fanout.Reason]. The admin API reports them as they are.
const (
	uncheckedOld      = "old"
	uncheckedAbsent   = "absent"
	uncheckedNoAnswer = "no answer"
)

// An Examination is what a node has found out about itself. It must not be modified.
type Examination struct {
	Findings           []string // their kinds
	CertificateOverdue bool
	SawClone           bool

	Finished  map[pki.ID]bool     // the members that it presumes to be finished jobs
	Unstarted []records.Admission // the servers that it saw join, but never run
}

// diagnosisAt returns the answer to a lookup. An examination may be cached, so the time is a separate argument.
func (e Examination) diagnosisAt(now time.Time) *wire.Diagnosis {
	return &wire.Diagnosis{Findings: e.Findings, CertificateOverdue: e.CertificateOverdue, SawClone: e.SawClone, Clock: now}
}

// A Survey is the state of the whole network.
type Survey struct {
	Members []Surveyed // this node and the servers that should be running, sorted by name, then by ID
	Clients int        // other client-mode members that are running
	Left    int        // servers that are listed as having left

	Exhaustive  bool // see Listing
	PartialView bool

	Reached int
	Missed  []fanout.Member
}

// Surveyed is one member of a survey. It is dead, was not checked, or has a diagnosis.
type Surveyed struct {
	ID   pki.ID
	Name string
	Mode pki.Mode
	Self bool

	Dead    bool
	Stalled bool // it is dead, but still responded

	Unchecked string // why it was not checked

	Diagnosis   *wire.Diagnosis
	ClockOffset time.Duration // by how much its clock is at least ahead or, if negative, behind
}

// Survey asks every member for its diagnosis. It costs one listing.
func (f *Finder) Survey(ctx context.Context) (Survey, error) {
	own, err := f.directory.Examine(ctx)
	if err != nil {
		return Survey{}, err
	}

	l := wire.Lookup{Lost: true, Diagnose: true}
	began := time.Now()
	s, result, err := f.askAll(ctx, l, 0)
	if err != nil {
		return Survey{}, err
	}
	ended := time.Now()

	listing := f.merge(l, s, result)
	survey := Survey{Exhaustive: listing.Exhaustive, PartialView: !s.Whole, Reached: listing.Reached, Missed: listing.Missed}

	// Start from the roster, so that a member without a valid record still counts as not checked.
	members := map[pki.ID]Surveyed{}
	for _, m := range slices.Concat(result.Reached, result.Missed) {
		members[m.ID] = Surveyed{ID: m.ID, Name: m.Name, Mode: pki.Server, Unchecked: cmp.Or(m.Reason.String(), uncheckedNoAnswer)}
	}

	for _, r := range listing.Records {
		inRoster := members[r.ID]
		delete(members, r.ID)
		switch {
		case r.Mode == pki.Client && !r.State.Fallen():
			survey.Clients++
		case r.Mode == pki.Client, r.State == view.Evicted:
		case r.State == view.Left && !r.Lost():
			survey.Left++
		default:
			m := surveyed(r, inRoster.Unchecked)
			if e, _ := s.Get(r.ID); e.Recovered && m.Diagnosis != nil {
				// A member that keeps crashing answers while it is held dead, and has no finding of its own. Any other dead
				// entry may just be outdated, so the member's answer prevails.
				m = Surveyed{ID: r.ID, Name: r.Name, Mode: r.Mode, Dead: true, Stalled: e.Stalled}
			}
			if m.Diagnosis != nil {
				m.ClockOffset = distanceFrom(m.Diagnosis.Clock, began, ended)
			}
			members[r.ID] = m
		}
	}

	members[s.Self.ID] = Surveyed{ID: s.Self.ID, Name: s.Self.Name, Mode: s.Self.Mode, Self: true, Diagnosis: own.diagnosisAt(ended)}
	survey.Members = slices.SortedFunc(maps.Values(members), func(a, b Surveyed) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), a.ID.Compare(b.ID))
	})
	return survey, nil
}

// surveyed classifies a server that should be running. missed is what the roster says about it, if anything.
func surveyed(r wire.Record, missed string) Surveyed {
	m := Surveyed{ID: r.ID, Name: r.Name, Mode: r.Mode}
	switch {
	case r.Diagnosis != nil:
		m.Diagnosis = r.Diagnosis
	case r.Lost():
		m.Unchecked = cmp.Or(missed, uncheckedAbsent)
	case r.State == view.Dead:
		m.Dead = true
		m.Stalled = r.Stalled
	case r.Own && r.Release == "": // this node refuses it, but peers of 0.8 pass on its answer
		m.Unchecked = uncheckedOld
	default:
		m.Unchecked = cmp.Or(missed, uncheckedNoAnswer)
	}
	return m
}

// distanceFrom returns how far t lies after or, if negative, before an interval. A member answers at some time during the
// lookup, so that is the least by which its clock differs.
func distanceFrom(t, from, to time.Time) time.Duration {
	switch {
	case t.After(to):
		return t.Sub(to)
	case t.Before(from):
		return t.Sub(from)
	}
	return 0
}
