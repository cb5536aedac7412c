package lookup

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

// A genuine record of a member that was not asked for must not end a search.
func TestAnswersMustMatch(t *testing.T) {
	c := &view.MemberRecord{
		ID: pki.ID{1}, Name: "db", Mode: pki.Server, Sequence: 5, Serves: []string{"pkg.Search"}, Tags: []string{"zone=eu"},
		Envelope: pki.Envelope{Payload: []byte("db"), Signature: make([]byte, pki.SignatureSize)},
	}
	d := NewDirectory(nil, func(pki.Envelope) (*view.MemberRecord, error) { return c, nil }, nil)
	a := answer(wire.Record{MemberRecord: c, State: view.Alive}, true)
	a.Name = "web" // not signed, so it must not count
	for _, test := range []struct {
		l    wire.Lookup
		want bool
	}{
		{wire.Lookup{Peer: "db"}, true},
		{wire.Lookup{Peer: c.ID.String()[:12]}, true},
		{wire.Lookup{Service: "pkg.Search", Tags: []string{"zone=eu"}}, true},
		// A lookup excludes the versions that it already knows, but not a newer one.
		{wire.Lookup{Known: []wire.Version{{Node: c.ID.Prefix(), Sequence: 4}}}, true},
		{wire.Lookup{Known: []wire.Version{{Node: c.ID.Prefix(), Sequence: 5}}}, false},
		{wire.Lookup{Peer: "web"}, false},
		{wire.Lookup{Peer: pki.ID{2}.String()}, false},
		{wire.Lookup{Service: "pkg.Other"}, false},
		{wire.Lookup{Service: "pkg.Search", Tags: []string{"zone=us"}}, false},
		{wire.Lookup{Subjects: []uint64{3}}, false},
	} {
		test.l.Signed = true
		if _, ok := d.read(test.l, a); ok != test.want {
			t.Errorf("%+v: accepted %t, want %t", test.l, ok, test.want)
		}
	}
}

// When members report different records of one member, rank decides which wins. The first of each pair must.
func TestRank(t *testing.T) {
	// record returns the rank of a report. own says whether it comes from the member itself.
	record := func(mode pki.Mode, sequence uint64, state view.State, own bool) uint64 {
		return rank(wire.Record{MemberRecord: &view.MemberRecord{Mode: mode, Sequence: sequence}, State: state, Own: own})
	}
	for what, pair := range map[string][2]uint64{
		"a member's own report":       {record(pki.Server, 1, view.Alive, true), record(pki.Server, 1<<63, view.Dead, false)},
		"a newer record":              {record(pki.Server, 2, view.Alive, false), record(pki.Server, 1, view.Dead, false)},
		"the death of a server":       {record(pki.Server, 1, view.Dead, false), record(pki.Server, 1, view.Alive, false)},
		"a client that is still seen": {record(pki.Client, 1, view.Alive, false), record(pki.Client, 1, view.Dead, false)},
		"the eviction of a client":    {record(pki.Client, 1, view.Evicted, false), record(pki.Client, 1, view.Alive, false)},
	} {
		if pair[0] <= pair[1] {
			t.Errorf("%s must take precedence", what)
		}
	}
}

// A node relays RelayBurst searches for one target and ring, and then one per RelayEvery. Searches for ever new targets
// are limited to RelayRate, and their buckets to maxBuckets.
func TestRelayedSearchesAreLimited(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		limit := newThrottle()
		countAllowed := func(tries int, key func(int) string) (allowed int) {
			for i := range tries {
				if limit.allow(key(i), wide) {
					allowed++
				}
			}
			return allowed
		}
		sameTarget := func(int) string { return "one" }
		if n := countAllowed(1000, sameTarget); n != RelayBurst || !limit.allow("one", 1) || !limit.allow("other", wide) {
			t.Errorf("relayed %d searches for one target, want %d without blocking other searches", n, RelayBurst)
		}
		time.Sleep(RelayEvery)
		if n := countAllowed(1000, sameTarget); n != 1 {
			t.Errorf("relayed %d searches after the interval, want 1", n)
		}
		for second := range 120 {
			time.Sleep(time.Second)
			n := countAllowed(1000, func(i int) string { return fmt.Sprint(second, " ", i) })
			// The first second can still use the burst.
			if second > 0 && n > RelayRate || len(limit.buckets) > maxBuckets {
				t.Fatalf("relayed %d searches in a second with %d buckets, want at most %v and %d",
					n, len(limit.buckets), RelayRate, maxBuckets)
			}
		}
	})
}

// After repeated misses, a search returns the cached error until a pause of about MissPause has passed. If MaxTargets
// searches are running, another one is refused.
func TestFailedSearchesAreCached(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		f := NewFinder(nil, nil, nil) // it has no network, so a real search would panic
		l := wire.Lookup{Peer: "nobody"}
		for range 10 {
			f.target(l).record(ErrNotFound, 0)
		}
		next, err := f.extend(t.Context(), l, 0)
		if pause := time.Until(next); !errors.Is(err, ErrNotFound) || pause > MissPause || pause < MissPause/2 {
			t.Errorf("got %v with the next search after %s, want ErrNotFound and a pause of at most MissPause and at least half of it",
				err, pause)
		}

		// Fill the table with targets whose searches seem to be running.
		for i := range 2 * MaxTargets {
			if target := f.target(wire.Lookup{Peer: fmt.Sprint(i)}); target != nil {
				target.done = make(chan struct{})
			}
		}
		if _, err := f.extend(t.Context(), l, 0); !errors.Is(err, ErrBusy) || len(f.members.targets) > MaxTargets {
			t.Errorf("got %v with %d targets, want ErrBusy with at most %d", err, len(f.members.targets), MaxTargets)
		}
	})
}

// Cached records expire even if two caches keep passing them to each other.
func TestRelayedResultsExpire(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var a, b recent
		for i := range 2 * maxRecent {
			a.add(wire.Record{MemberRecord: &view.MemberRecord{ID: pki.ID{byte(i)}}})
		}
		if n := len(a.matching(wire.Lookup{})); n != maxRecent {
			t.Errorf("%d records are cached, want %d", n, maxRecent)
		}
		for began := time.Now(); time.Since(began) < maxRecentAge; time.Sleep(time.Second) {
			for _, r := range append(a.matching(wire.Lookup{}), b.matching(wire.Lookup{})...) {
				a.add(r)
				b.add(r)
			}
		}
		if n := len(a.matching(wire.Lookup{})) + len(b.matching(wire.Lookup{})); n != 0 {
			t.Errorf("two caches keep %d records alive", n)
		}
	})
}

// An answer must be the chain that it claims to be, match the lookup and have no time in the future.
func TestAdmissionAnswersMustMatch(t *testing.T) {
	founder := testutil.Identity("founder")
	genesis := testutil.Must(pki.Found(bytes.NewReader(make([]byte, 16)), founder, "test", time.Now()))
	chain := testutil.Must(pki.AdmitRoot(founder, genesis, testutil.Identity("db").Key(), time.Now()))
	d := NewDirectory(nil, nil, wire.NewGate(genesis).Admission)
	body := wire.EncodeAdmission(wire.Admission{Admission: records.Admission{Chain: chain, Seen: 1 << 62}}) // far in the future
	for _, test := range []struct {
		id   pki.ID
		l    wire.Lookup
		want bool
	}{
		{chain.Hash(), wire.Lookup{Subjects: []uint64{1, chain.Subject().ID().Prefix()}}, true},
		{chain.Hash(), wire.Lookup{Subjects: []uint64{1}}, false},
		{chain.Hash(), wire.Lookup{Peer: "db"}, false}, // the name in an answer is not signed
		{pki.ID{1}, wire.Lookup{}, false},              // the answer's ID is not the hash of its chain
	} {
		got, ok := d.admissionReader(test.l, records.AdmissionLog{})(fanout.Answer{ID: test.id, Name: "db", Body: body})
		if ok != test.want || got.Seen > time.Now().UnixMilli() {
			t.Errorf("%+v: got accepted=%t, seen at %d; want %t and no time in the future", test.l, ok, got.Seen, test.want)
		}
	}
}
