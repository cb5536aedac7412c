// Package lookup finds members beyond a node's view.
//
// A [Directory] answers the lookups of other nodes from the local view. A [Finder] starts lookups.
// It either searches wider and wider rings of active peers until one match is found, or lists the
// matches of the whole network. See docs/internals/design.md for the reasons and docs/internals/protocol.md for the
// messages.
//
// Queries and lookups read peers from an immutable [ViewSnapshot], so that they do not wait for the event loop. The package
// must use the state machine only through a [Loop].
package lookup

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

// MaxProviders is how many matches a node returns for a search, and how many providers of a service
// it keeps in its view.
const MaxProviders = 8

// Peers supplies what a node knows about the other members. [ViewCache] implements it.
type Peers interface {
	Get(ctx context.Context) (*ViewSnapshot, error)
	Admissions(ctx context.Context) (records.AdmissionLog, error)
}

// A Directory implements [engine.Directory]. It is safe for concurrent use.
type Directory struct {
	// RolesOf returns the roles of a member. Set it before the first lookup.
	RolesOf func(pki.Chain) pki.Roles

	// Examine returns this node's part of a lookup with Diagnose. Any member can cause a call, so it must cache its
	// result. Set it before the first lookup.
	Examine func(context.Context) (Examination, error)

	// Announced is called with the sender of a lookup that names it. It must not block. Set it before the first lookup.
	Announced func(*view.MemberRecord)

	// Rivals returns a test for the other members that have the member address of one of the given ones. Set it before the
	// first lookup.
	Rivals func([]pki.ID) func(pki.ID) bool

	// Restored says that this node has been restored from a backup. Set it before the first lookup.
	Restored bool

	peers    Peers
	verify   func(pki.Envelope) (*view.MemberRecord, error)
	admitted AdmissionVerifier
	throttle *throttle
	recent   recent
}

// NewDirectory returns the directory of a node. Verify must validate a signed member record.
func NewDirectory(peers Peers, verify func(pki.Envelope) (*view.MemberRecord, error), admitted AdmissionVerifier) *Directory {
	return &Directory{peers: peers, verify: verify, admitted: admitted, throttle: newThrottle()}
}

// Find returns the signed records of up to MaxProviders live server-mode members that match.
func (d *Directory) Find(ctx context.Context, question []byte, hops int) (engine.Records, error) {
	l, s, err := d.open(ctx, question)
	if err != nil {
		return engine.Records{}, err
	}
	l.Signed = true

	// Rank validates each answer that this node relays. It also caches the members that the view lacks.
	records := engine.Records{Rank: func(a fanout.Answer) (uint64, bool) {
		r, ok := d.read(l, a)
		if !ok || r.Mode != pki.Server || r.Left {
			return 0, false
		}
		if _, listed := s.Get(r.ID); !listed && r.ID != s.Self.ID {
			d.recent.add(r)
		}
		return r.Sequence, true
	}}

	var found []wire.Record
	if s.Self.Mode == pki.Server && !s.Self.Left && d.matches(l, s.Self.MemberRecord) {
		found = append(found, recordOf(s.Self, true))
	}
	for _, e := range d.candidates(s, l) {
		found = append(found, recordOf(e, false))
	}
	for _, r := range d.recent.matching(l) {
		if _, listed := s.Get(r.ID); !listed && d.matches(l, r.MemberRecord) { // the view is more current for a listed member
			found = append(found, r)
		}
	}

	for _, r := range found[:min(len(found), MaxProviders)] {
		records.Answers = append(records.Answers, answer(r, true))
	}

	// Only a search that would be relayed further counts toward the limits.
	records.Throttled = len(found) == 0 && hops > 0 && !d.throttle.allow(key(l), hops)
	return records, nil
}

// candidates returns the live server-mode peers that match: pinned ones first, the others shuffled.
func (d *Directory) candidates(s *ViewSnapshot, l wire.Lookup) []Entry {
	var pinned, others []Entry
	for _, e := range s.Entries {
		switch {
		case e.State != view.Alive || e.Unreachable || e.Mode != pki.Server || !d.matches(l, e.MemberRecord):
		case e.Pinned:
			pinned = append(pinned, e)
		default:
			others = append(others, e)
		}
	}
	rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	return append(pinned, others...)
}

// List returns the records of this node and of the peers that cannot answer for themselves.
func (d *Directory) List(ctx context.Context, question []byte) (engine.Records, error) {
	l, s, err := d.open(ctx, question)
	if err != nil {
		return engine.Records{}, err
	}
	if l.Admissions {
		return d.listAdmissions(ctx, l, s)
	}

	records := engine.Records{Rank: func(a fanout.Answer) (uint64, bool) {
		r, ok := d.read(l, a)
		if !ok {
			return 0, false
		}
		return rank(r), true
	}}

	// If the examination fails, the node still answers, and the asker reports it as not checked.
	var exam Examination
	var diagnosis *wire.Diagnosis
	if l.Diagnose && l.Lost && !l.Signed {
		if exam, err = d.Examine(ctx); err == nil {
			diagnosis = exam.diagnosisAt(time.Now())
		}
	}

	if matches(l, s.Self.MemberRecord) {
		self := recordOf(s.Self, true)
		self.Diagnosis = diagnosis
		if s.Overdue { // its own report outranks those of its peers
			self.State = view.Late
		}
		records.Answers = append(records.Answers, answer(self, l.Signed))
	}

	for _, r := range absentRecords(l, s) {
		if exam.Finished[r.ID] && r.State == view.Dead {
			r.State = view.Evicted // as in listed, no answer is due from it
		}
		records.Answers = append(records.Answers, answer(r, l.Signed))
	}
	for _, a := range exam.Unstarted {
		records.Answers = append(records.Answers, answer(wire.LostRecord(a.Chain.Subject().ID(), cmp.Or(a.Name, "unknown")), false))
	}
	return records, nil
}

// absentRecords returns the records of the members in s that match l and cannot answer for themselves.
func absentRecords(l wire.Lookup, s *ViewSnapshot) (records []wire.Record) {
	for _, e := range s.Entries {
		if !answersItself(e) && e.Listed && matches(l, e.MemberRecord) {
			records = append(records, listed(l, e))
		}
	}
	if !l.Lost || l.Signed {
		return records
	}

	for _, a := range s.Expected {
		if r := wire.ExpectedRecord(a); matches(l, r.MemberRecord) {
			records = append(records, r)
		}
	}
	for _, m := range s.Lost {
		records = append(records, wire.LostRecord(m.ID, cmp.Or(m.Name, "unknown")))
	}
	return records
}

// listed returns a peer's record for a listing. For a query's listing, a member of a standing token that
// has left counts as evicted: no answer is due from it, and the record does not carry its chain.
func listed(l wire.Lookup, e Entry) wire.Record {
	if l.Lost && e.Standing() && e.State == view.Left {
		e.State = view.Evicted
	}
	r := recordOf(e, false)
	r.Died = e.State == view.Dead && e.Mode == pki.Server && !e.Standing()
	return r
}

// answersItself reports whether a peer can be expected to answer a lookup.
func answersItself(e Entry) bool {
	return e.State == view.Alive && !e.Unreachable && e.Mode == pki.Server
}

// open parses a lookup, and returns it with the current snapshot of the peers.
func (d *Directory) open(ctx context.Context, question []byte) (wire.Lookup, *ViewSnapshot, error) {
	l, err := wire.ParseLookup(question)
	if err != nil {
		return l, nil, err
	}
	s, err := d.peers.Get(ctx)
	return l, s, err
}

// read validates an answer and checks that it matches the lookup. Every relay does this, so that a
// forged answer cannot displace a true one or end a search.
func (d *Directory) read(l wire.Lookup, a fanout.Answer) (wire.Record, bool) {
	verify := d.verify
	if !l.Signed {
		verify = nil
	}
	r, err := wire.ParseRecord(a.ID, a.Name, a.Body, verify)
	if err != nil {
		return r, false
	}
	wantedAsLost := l.Lost && r.Lost()
	return r, wantedAsLost || d.matches(l, r.MemberRecord)
}

// matches is like the package-level function matches, but also requires the lookup's role, according to this node's
// grants.
func (d *Directory) matches(l wire.Lookup, c *view.MemberRecord) bool {
	if !matches(l, c) {
		return false
	}
	if l.Role == "" {
		return true
	}
	return d.RolesOf != nil && d.RolesOf(c.Chain).Has(l.Role)
}

// matches reports whether a member record fits the lookup's name or ID, service, tags and subjects, and is newer than
// any version that the lookup excludes. It ignores the role.
func matches(l wire.Lookup, c *view.MemberRecord) bool {
	if l.Peer != "" && c.Name != l.Peer && !hasPrefix(c.ID, l.Peer) {
		return false
	}
	if l.Service != "" && !slices.Contains(c.Serves, l.Service) {
		return false
	}
	if slices.ContainsFunc(l.Tags, func(tag string) bool { return !slices.Contains(c.Tags, tag) }) {
		return false
	}
	if !containsSubject(c.Chain, l.Subjects) {
		return false
	}
	return !slices.ContainsFunc(l.Known, func(v wire.Version) bool {
		return v.Node == c.ID.Prefix() && v.Sequence >= c.Sequence
	})
}

// hasPrefix is id.HasPrefix, but does not format the ID if text is a name.
func hasPrefix(id pki.ID, text string) bool { return strings.Contains(text, "_") && id.HasPrefix(text) }

func recordOf(e Entry, own bool) wire.Record {
	return wire.Record{MemberRecord: e.MemberRecord, State: e.State, Stalled: e.Stalled, Age: e.Age, Own: own, Depth: e.Chain.Depth()}
}

func answer(r wire.Record, signed bool) fanout.Answer {
	return fanout.Answer{ID: r.ID, Name: r.Name, Body: wire.EncodeRecord(r, signed)}
}

// rank orders reports about one member. The member's own report ranks highest, followed by the
// newest member record. Of equal records, the worse state wins, because a live server would have
// answered for itself. The exception is a client, which is dead to every server that it has left.
// Of equal states, a known death wins, because release 0.8 never reports one, and a presumed death loses.
func rank(r wire.Record) uint64 {
	const stateBits, own = 5, 1 << 63
	state := r.State
	if r.Mode == pki.Client && state <= view.Dead {
		state = view.Dead - state
	}
	rank := min(r.Sequence, own>>stateBits-1)<<stateBits | uint64(state)<<2
	switch {
	case r.Presumed:
	case r.Died:
		rank |= 2
	default:
		rank |= 1
	}
	if r.Own {
		rank |= own
	}
	return rank
}
