package lookup

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// A fleet is a network of real directories and query engines with fixed views, in virtual time.
type fleet struct {
	members         []*fleetMember
	byID            map[pki.ID]*fleetMember
	messages, bytes atomic.Int64 // of requests and their responses
}

// A condition is how a member of a fleet behaves.
type condition int

const (
	healthy    condition = iota
	diskFull             // it has a finding
	clockAhead           // by skew
	oldRelease           // it answers, but without a diagnosis
	failing              // its examination fails
	garbled              // its own record is invalid
	hung                 // its peers consider it alive, but it does not respond
	dead
	left
	conditions
)

const (
	skew   = 2 * time.Minute
	oneWay = 10 * time.Millisecond
)

type fleetMember struct {
	fleet        *fleet
	memberRecord *view.MemberRecord
	condition    condition
	snapshot     *ViewSnapshot
	directory    *Directory
	engine       *engine.Engine
}

// newFleet returns size servers. Each has about six active peers, which are all that it lists. The first is healthy.
func newFleet(size int, random *rand.Rand, conditionOf func() condition) *fleet {
	f := &fleet{byID: map[pki.ID]*fleetMember{}}
	for i := range size {
		c := &view.MemberRecord{
			ID: pki.ID{1, byte(i >> 8), byte(i)}, Name: fmt.Sprintf("worker-%d", i), Mode: pki.Server, Sequence: 1_800_000_000_000,
			Addresses: []string{fmt.Sprintf("10.0.%d.%d:7401", i/250, i%250+1)}, Features: view.Features, Release: "v0.8.0",
		}
		m := &fleetMember{fleet: f, memberRecord: c, snapshot: &ViewSnapshot{Self: Entry{MemberRecord: c, State: view.Alive}}}
		if i > 0 {
			m.condition = conditionOf()
		}
		if m.condition == oldRelease {
			c.Release = ""
		}

		m.directory = NewDirectory(m, nil, nil)
		m.directory.Examine = m.examine
		m.engine = engine.New(engine.Config{
			ID: c.ID, Carrier: m, Directory: m, Random: rand.New(rand.NewPCG(uint64(i), 1)), IDs: rand.NewChaCha8([32]byte{}),
		})
		f.members = append(f.members, m)
		f.byID[c.ID] = m
	}

	// A member links to earlier ones, of which at least one answers. All members can therefore be reached.
	for i, m := range f.members[1:] {
		earlier := f.members[:i+1]
		for _, other := range []*fleetMember{answeringAmong(earlier, random), earlier[random.IntN(i+1)], earlier[random.IntN(i+1)]} {
			m.list(other)
			other.list(m)
		}
	}
	return f
}

// answeringAmong returns a random member that responds to queries.
func answeringAmong(members []*fleetMember, random *rand.Rand) *fleetMember {
	for {
		if m := members[random.IntN(len(members))]; m.condition < hung {
			return m
		}
	}
}

// list adds a peer to the member's view.
func (m *fleetMember) list(peer *fleetMember) {
	s, id := m.snapshot, peer.memberRecord.ID
	if _, listed := s.Get(id); listed {
		return
	}

	e := Entry{MemberRecord: peer.memberRecord, State: view.Alive, Listed: true}
	switch peer.condition {
	case dead:
		e.State = view.Dead
	case left:
		e.State = view.Left
	default:
		s.Peers = append(s.Peers, engine.Peer{ID: id, Name: peer.memberRecord.Name, RTT: 2 * oneWay, Active: true})
	}
	s.Entries = append(s.Entries, e)
	slices.SortFunc(s.Entries, func(a, b Entry) int { return a.ID.Compare(b.ID) })
}

func (m *fleetMember) examine(context.Context) (Examination, error) {
	switch m.condition {
	case diskFull:
		return Examination{Findings: []string{"disk_failing"}}, nil
	case failing, oldRelease:
		return Examination{}, errors.New("no examination")
	case garbled:
		return Examination{Findings: []string{"\x1b"}}, nil
	}
	return Examination{}, nil
}

// List is the directory's, with the member's clock.
func (m *fleetMember) List(ctx context.Context, question []byte) (engine.Records, error) {
	records, err := m.directory.List(ctx, question)
	if m.condition == clockAhead {
		own := &records.Answers[0]
		r := testutil.Must(wire.ParseRecord(own.ID, own.Name, own.Body, nil))
		r.Diagnosis.Clock = r.Diagnosis.Clock.Add(skew)
		own.Body = wire.EncodeRecord(r, false)
	}
	return records, err
}

func (m *fleetMember) Find(ctx context.Context, question []byte, hops int) (engine.Records, error) {
	return m.directory.Find(ctx, question, hops)
}

func (m *fleetMember) Get(context.Context) (*ViewSnapshot, error) { return m.snapshot, nil }
func (m *fleetMember) Admissions(context.Context) (records.AdmissionLog, error) {
	return records.AdmissionLog{}, nil
}
func (m *fleetMember) Peers() []engine.Peer { return m.snapshot.Peers }
func (m *fleetMember) Warm(pki.ID) bool     { return true }
func (m *fleetMember) Links() []fanout.Link { return nil }
func (m *fleetMember) Name() string         { return m.memberRecord.Name }

func (m *fleetMember) Neighborhood(context.Context) (*engine.Neighborhood, error) {
	return &m.snapshot.Neighborhood, nil
}

// Ask delivers a request, and counts it and its response.
func (m *fleetMember) Ask(ctx context.Context, to pki.ID, r engine.Request, accepted func(bool)) (engine.Response, error) {
	peer := m.fleet.byID[to]
	if peer.condition == hung {
		<-ctx.Done()
		return engine.Response{}, ctx.Err()
	}

	time.Sleep(oneWay)
	response, err := peer.engine.Serve(ctx, m.memberRecord.ID, r, func(seen bool) error {
		accepted(seen)
		return nil
	})
	time.Sleep(oneWay)

	size := len(r.Question)
	for _, a := range response.Answers {
		size += len(a.ID) + len(a.Name) + len(a.Body)
	}
	m.fleet.messages.Add(1)
	m.fleet.bytes.Add(int64(size))
	return response, err
}

func (m *fleetMember) finder() *Finder { return NewFinder(m.directory, m.engine, nil) }

// expectedOf returns what a survey must say about a member, apart from its identity and the details of its diagnosis.
func expectedOf(c condition) (m Surveyed, diagnosed bool) {
	switch c {
	case oldRelease:
		return Surveyed{Unchecked: uncheckedOld}, false
	case failing, garbled:
		return Surveyed{Unchecked: uncheckedNoAnswer}, false
	case hung:
		return Surveyed{Unchecked: "timeout"}, false
	case dead:
		return Surveyed{Dead: true}, false
	}
	return Surveyed{}, true
}

// In a network larger than the view, a survey accounts for every server, and has a diagnosis only for those that gave one.
func TestSurveyAccountsForEveryServer(t *testing.T) {
	for seed := range uint64(testenv.ByTier(5, 20, 200)) {
		testutil.Bubble(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			f := newFleet(60, random, func() condition { return condition(max(0, random.IntN(2*int(conditions))-int(conditions))) })
			survey := testutil.Must(f.members[0].finder().Survey(t.Context()))
			time.Sleep(fanout.MaxBudget) // lets the calls to hung members end

			for _, got := range survey.Members {
				c := f.byID[got.ID].condition
				want, diagnosed := expectedOf(c)
				if c == left || got.Dead != want.Dead || got.Unchecked != want.Unchecked || (got.Diagnosis != nil) != diagnosed {
					t.Fatalf("seed %d: %s is in condition %d, but the survey has %+v", seed, got.Name, c, got)
				}
				if diagnosed && (len(got.Diagnosis.Findings) > 0) != (c == diskFull) {
					t.Errorf("seed %d: %s is in condition %d, but has the findings %q", seed, got.Name, c, got.Diagnosis.Findings)
				}

				// The lookup's duration must never pass for a difference between the clocks.
				skewed := got.ClockOffset > skew-largeListBudget && got.ClockOffset <= skew
				if (c == clockAhead) != skewed || (c != clockAhead && got.ClockOffset != 0) {
					t.Errorf("seed %d: %s is in condition %d, but its clock is off by %s", seed, got.Name, c, got.ClockOffset)
				}
			}
			if got := len(survey.Members) + survey.Left; got != len(f.members) || !survey.PartialView {
				t.Errorf("seed %d: the survey accounts for %d of %d members; partial view: %t", seed, got, len(f.members), survey.PartialView)
			}
		})
	}
}

// A member that answers is dead only if this node holds it dead, and not if this node has merely missed its return.
func TestSurveyOfADeadMemberThatAnswers(t *testing.T) {
	for _, heldDead := range []bool{false, true} {
		testutil.Bubble(t, func(t *testing.T) {
			f := newFleet(5, rand.New(rand.NewPCG(1, 0)), func() condition { return healthy })
			entry := &f.members[0].snapshot.Entries[0]
			entry.State = view.Dead
			entry.Recovered = heldDead

			survey := testutil.Must(f.members[0].finder().Survey(t.Context()))
			got := survey.Members[slices.IndexFunc(survey.Members, func(m Surveyed) bool { return m.ID == entry.ID })]
			if got.Dead != heldDead || (got.Diagnosis == nil) != heldDead {
				t.Errorf("held dead: %t; got %+v", heldDead, got)
			}
		})
	}
}

// A survey of 2,000 members sends as many messages as a listing, and only a few more bytes.
func TestSurveyCostsAsMuchAsAListing(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		const size = 2000
		random := rand.New(rand.NewPCG(1, 0))
		f := newFleet(size, random, func() condition {
			if random.IntN(20) == 0 {
				return diskFull
			}
			return healthy
		})

		listing := testutil.Must(f.members[0].finder().List(t.Context(), wire.Lookup{}))
		listMessages, listBytes := f.messages.Swap(0), f.bytes.Swap(0)
		survey := testutil.Must(f.members[0].finder().Survey(t.Context()))
		messages := float64(f.messages.Load()) / float64(listMessages)
		bytes := float64(f.bytes.Load()) / float64(listBytes)

		t.Logf("a listing takes %d messages and %d bytes; a survey takes %.2f and %.2f times as many", listMessages, listBytes, messages, bytes)
		if len(listing.Records) != size-1 || len(survey.Members) != size || !survey.Exhaustive {
			t.Fatalf("listed %d peers and surveyed %d members of %d; exhaustive: %t", len(listing.Records), len(survey.Members), size, survey.Exhaustive)
		}
		if messages > 1.05 || bytes > 1.25 {
			t.Errorf("want at most 1.05 times the messages and 1.25 times the bytes")
		}
	})
}
