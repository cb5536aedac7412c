package store

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A roundCost is the traffic of one round.
type roundCost struct {
	kinds []byte // of its requests
	bytes int    // in both directions
	fresh int
}

// measureRound runs one round of p with messages of at most limit bytes.
func measureRound(t *testing.T, p *Pull, caller, responder *Samples, limit int) (cost roundCost) {
	t.Helper()
	for more := true; more; {
		request := testutil.Must(caller.Request(sampleTime, p, limit))
		items := testutil.Must(responder.Answer(sampleTime, request, limit))
		answerSize := len(bytes.Join(items, nil)) + transfers.ItemFrame*len(items)
		if len(request) > min(limit, maxRequest) || answerSize > limit {
			t.Fatalf("a request has %d bytes and its answer %d, but the limit is %d", len(request), answerSize, limit)
		}
		took := testutil.Must(caller.Accept(sampleTime, p, items))
		cost.kinds = append(cost.kinds, request[0])
		cost.bytes += len(request) + answerSize
		cost.fresh += took.Fresh
		more = took.More
	}
	return cost
}

// replicatedPair returns a store that has loaded n samples, and one that has received them.
func replicatedPair(t *testing.T, n int) (origin, replica *Samples) {
	t.Helper()
	origin, replica = emptyStore(t), emptyStore(t)
	addSeries(t, origin, 0, n)
	measureRound(t, &Pull{}, replica, origin, 1<<20)
	pull(t, origin, replica)
	return origin, replica
}

// addSeries loads n consecutive samples of dimension 1.
func addSeries(t *testing.T, s *Samples, from, n int) {
	t.Helper()
	_, _, err := loadSamples(s, series(from, n, 1))
	testutil.NoError(t, err)
}

// The traffic for one new sample hardly depends on how many the nodes share, in either direction. Use -v for the figures.
func TestCostFollowsTheChange(t *testing.T) {
	testenv.Long(t)
	costAmong := func(n int, compares bool) int {
		origin, replica := replicatedPair(t, n)
		if !compares {
			origin.limits.uncompared = MaxCapacity
			replica.limits.uncompared = MaxCapacity
		}
		addSeries(t, origin, n, 1)
		backward := measureRound(t, &Pull{}, origin, replica, 56<<10)
		forward := measureRound(t, &Pull{}, replica, origin, 56<<10)
		if forward.fresh != 1 || replica.Hash() != origin.Hash() {
			t.Fatalf("among %d samples, the round fetched %d, want 1 and equal hashes", n, forward.fresh)
		}
		t.Logf("one sample among %d, comparing ranges %v: %d bytes", n, compares, backward.bytes+forward.bytes)
		return backward.bytes + forward.bytes
	}
	small, large := costAmong(9_000, true), costAmong(90_000, true)
	if large > 2*small {
		t.Errorf("one sample costs %d bytes among 90,000, more than twice the %d among 9,000", large, small)
	}
	if scanned := costAmong(9_000, false); scanned < 10*small {
		t.Errorf("a scan of 9,000 samples costs %d bytes, and a comparison %d; want at most a tenth", scanned, small)
	}
}

// A round compares ranges only where that finds all changes and saves traffic, and it always ends with equal hashes.
func TestRequestsOfARound(t *testing.T) {
	const shared = 2 * maxUncompared
	tests := []struct {
		name   string
		shared int
		change func(origin, replica *Samples)
		want   []byte
	}{
		{"no change", shared, func(_, _ *Samples) {}, []byte{requestManifests}},
		{"a first copy", 0, func(o, _ *Samples) { addSeries(t, o, 0, shared) }, []byte{requestManifests, requestSamples}},
		{"a small store", 10, func(o, _ *Samples) { addSeries(t, o, 10, 1) }, []byte{requestManifests, requestSamples}},
		{"a load of duplicates", shared, func(o, _ *Samples) { addSeries(t, o, 0, 5) }, []byte{requestManifests}},
		{
			"new samples", shared, func(o, _ *Samples) { addSeries(t, o, shared, 500) },
			[]byte{requestManifests, requestCompare, requestRanges},
		},
		{
			"most ranges differ", shared, func(o, _ *Samples) { addSeries(t, o, shared, 2*numRanges) },
			[]byte{requestManifests, requestCompare, requestSamples},
		},
		{
			// The hashes of the ranges do not show that the replica lacks this sample's label.
			"a sample without a label", shared, func(o, r *Samples) {
				offer(t, r, series(shared, 1, 1))
				addSeries(t, o, shared, 1)
			}, []byte{requestManifests, requestSamples},
		},
	}
	for _, test := range tests {
		origin, replica := replicatedPair(t, test.shared)
		test.change(origin, replica)
		// The small limit spreads the comparison and the samples over several answers.
		cost := measureRound(t, &Pull{}, replica, origin, 2<<10)
		if kinds := slices.Compact(cost.kinds); !slices.Equal(kinds, test.want) {
			t.Errorf("%s: got requests of kinds %v, want %v", test.name, kinds, test.want)
		}
		if replica.Hash() != origin.Hash() {
			t.Errorf("%s: the hashes differ after the round", test.name)
		}
	}
}

// exchangeOnce sends one request of p, and returns its kind and the result.
func exchangeOnce(p *Pull, caller, responder *Samples) (kind byte, took Accepted) {
	request := testutil.Must(caller.Request(sampleTime, p, 2<<10))
	return request[0], testutil.Must(caller.Accept(sampleTime, p, testutil.Must(responder.Answer(sampleTime, request, 2<<10))))
}

// A round brings every sample, even if the origin loads more after any of its requests.
func TestInterruptedRounds(t *testing.T) {
	const shared = 2 * maxUncompared
	for _, after := range []byte{requestManifests, requestCompare, requestRanges} {
		origin, replica := replicatedPair(t, shared)
		addSeries(t, origin, shared, 60)
		p := &Pull{}
		for kind := byte(0); kind != after; {
			kind, _ = exchangeOnce(p, replica, origin)
		}

		addSeries(t, origin, 9000, 50)
		measureRound(t, p, replica, origin, 2<<10)
		if replica.Hash() != origin.Hash() {
			t.Errorf("with a load after a request of kind %d, the hashes differ after the round", after)
		}
	}
}

// A round ends early if the peer only lacks a manifest, or if another peer has sent the samples meanwhile.
func TestRoundsEndEarly(t *testing.T) {
	origin, replica := replicatedPair(t, 2*maxUncompared)
	addSeries(t, origin, 0, 1) // a duplicate, which changes only the manifest
	if _, took := exchangeOnce(&Pull{}, origin, replica); took.More || took.SameManifests || !took.SameSamples {
		t.Errorf("got %+v, want the end of the round, with the same samples and other manifests", took)
	}

	addSeries(t, origin, 5000, 1)
	p := &Pull{}
	if _, took := exchangeOnce(p, replica, origin); !took.More || !took.SameManifests || took.SameSamples {
		t.Errorf("got %+v, want more requests, with the same manifests and other samples", took)
	}
	pull(t, replica, origin)
	if _, took := exchangeOnce(p, replica, origin); took.More {
		t.Error("the scan continues although the hashes are equal")
	}
}

// The hashes of the ranges cover only committed samples, and are rebuilt if they have missed a change.
func TestRangeHashesAreRebuilt(t *testing.T) {
	s := emptyStore(t)
	addSeries(t, s, 0, 20)
	current := func() (h rangeHashes) {
		testutil.NoError(t, s.inspect("check", sampleTime, func(tx *sampleTx) error { h = *tx.rangeHashes(); return nil }))
		return h
	}
	want := current()
	load := testutil.Must(s.Begin(sampleTime, LoadOptions{}))
	testutil.NoError(t, load.Add([]float32{99}))
	testutil.NoError(t, load.stage(t.Context()))
	s.ranges.toggle(1)
	if current() != want {
		t.Error("the hashes differ from those of the committed samples")
	}
	testutil.NoError(t, load.Abort())
}

// A node that is ahead does not describe its samples to a peer that has none in the ranges that differ.
func TestEmptyRangesAreNotScanned(t *testing.T) {
	ahead, behind := emptyStore(t), emptyStore(t)
	addSeries(t, ahead, 0, 2*numRanges)
	cost := measureRound(t, &Pull{}, ahead, behind, 56<<10)
	if want := []byte{requestManifests, requestCompare}; !slices.Equal(cost.kinds, want) {
		t.Errorf("got requests of kinds %v, want %v", cost.kinds, want)
	}
}

// Commits update the hashes of the ranges, so that only the first comparison has to read all keys.
func TestRangeHashesAreNotRebuilt(t *testing.T) {
	origin, replica := replicatedPair(t, 2*maxUncompared)
	p := &Pull{}
	addSeries(t, origin, 5000, 1)
	stepsBefore := origin.steps.Load()
	measureRound(t, p, replica, origin, 56<<10)
	if steps := origin.steps.Load() - stepsBefore; steps < 2*maxUncompared {
		t.Errorf("building the hashes showed %d steps of progress to Pass, want one per sample", steps)
	}
	built := []*rangeHashes{origin.ranges, replica.ranges}

	replace := testutil.Must(origin.Begin(sampleTime, LoadOptions{Replace: true}))
	for _, sample := range series(100, 2*maxUncompared, 1) {
		testutil.NoError(t, replace.Add(sample))
	}
	testutil.Must(replace.Commit())
	measureRound(t, p, replica, origin, 56<<10)
	addSeries(t, origin, 6000, 1)
	measureRound(t, p, replica, origin, 56<<10)
	if !slices.Equal(built, []*rangeHashes{origin.ranges, replica.ranges}) || *origin.ranges != *replica.ranges {
		t.Error("the hashes of the ranges were rebuilt, or differ between the nodes")
	}
}

// requestOf returns a request of the given kind with zeros in all fields and in a body of the given size.
func requestOf(kind byte, bodySize int) []byte {
	return append([]byte{kind}, make([]byte, requestHead-1+bodySize)...)
}

func groupItem(number byte) []byte {
	return group{number: number, names: make([]uint32, groupWidth)}.encode()
}

// The messages of a comparison have fixed sizes or limits, and are accepted only where they belong. A member therefore
// cannot occupy a node with malformed or endless bucket hashes.
func TestMalformedComparisonsAreRefused(t *testing.T) {
	s := storeWithSamples(t, 1, 5)
	largestBody := rangeSetSize + (maxRequest-requestHead-rangeSetSize)/4*4
	for _, good := range [][]byte{
		requestOf(requestCompare, 4*numGroups), requestOf(requestRanges, rangeSetSize), requestOf(requestRanges, largestBody),
	} {
		testutil.Must(s.Answer(sampleTime, good, 1000))
	}
	for _, bad := range [][]byte{
		requestOf(requestCompare, 0), requestOf(requestCompare, 4*numGroups-4), requestOf(requestCompare, 4*numGroups+4),
		requestOf(requestRanges, rangeSetSize-4), requestOf(requestRanges, rangeSetSize+1), requestOf(requestRanges, largestBody+4),
	} {
		if _, err := s.Answer(sampleTime, bad, 1000); !errors.Is(err, ErrItems) {
			t.Errorf("request of kind %d with %d bytes: got %v, want ErrItems", bad[0], len(bad), err)
		}
	}

	testutil.Must(s.Accept(sampleTime, comparingPull(s), [][]byte{groupItem(0), groupItem(255)}))
	for name, items := range map[string][][]byte{
		"a truncated group":   {groupItem(1)[:groupSize-4]},
		"an oversized group":  {append(groupItem(255), 0, 0, 0, 0)},
		"a repeated group":    {groupItem(1), groupItem(1)},
		"groups out of order": {groupItem(2), groupItem(1)},
	} {
		if _, err := s.Accept(sampleTime, comparingPull(s), items); !errors.Is(err, ErrItems) {
			t.Errorf("%s: got %v, want ErrItems", name, err)
		}
	}
	if _, err := s.Accept(sampleTime, &Pull{}, [][]byte{groupItem(1)}); !errors.Is(err, ErrItems) {
		t.Errorf("a group that was not requested: got %v, want ErrItems", err)
	}
}

// comparingPull returns a pull of s that has just sent a requestCompare.
func comparingPull(s *Samples) *Pull {
	p := &Pull{phase: phaseCompare, differing: &rangeSet{}}
	testutil.Must(s.Request(sampleTime, p, maxRequest))
	return p
}

// fuzzStore returns a small store for a fuzz target.
func fuzzStore(f *testing.F) *Samples {
	s := openDir(f, f.TempDir()).Samples()
	_, _, err := loadSamples(s, series(0, 200, 1))
	testutil.NoError(f, err)
	return s
}

// Any request is either refused, or gets a well-formed answer within the limit.
func FuzzSampleRequest(f *testing.F) {
	s := fuzzStore(f)
	for _, kind := range []byte{requestSamples, requestManifests} {
		f.Add(requestOf(kind, 8))
	}
	f.Add(requestOf(requestCompare, 4*numGroups))
	f.Add(append(requestOf(requestRanges, 0), bytes.Repeat([]byte{0x21}, rangeSetSize+8)...))
	f.Fuzz(func(t *testing.T, encoded []byte) {
		const limit = 2 << 10
		items, err := s.Answer(sampleTime, encoded, limit)
		if errors.Is(err, ErrItems) {
			return
		}
		testutil.NoError(t, err)
		if size := len(bytes.Join(items, nil)) + transfers.ItemFrame*len(items); size > limit || len(encoded) > maxRequest {
			t.Fatalf("a request of %d bytes got an answer of %d bytes", len(encoded), size)
		}
		r, a := testutil.Must(parseRequest(encoded)), testutil.Must(parseAnswer(items))
		for _, e := range a.entries {
			if r.only != nil && !r.only.has(rangeOf(e.prefix())) {
				t.Fatalf("the answer has the sample %x, which is outside the requested ranges", e.key)
			}
		}
	})
}

// Any answer to a comparison is either refused, or leads to a valid next request. The store stays intact.
func FuzzComparisonAnswer(f *testing.F) {
	s := fuzzStore(f)
	end := ending{Hash: 1}.encode()
	paged := ending{Cursor: groupStart(9), Hash: 1}.encode()
	f.Add(groupItem(0), groupItem(255), end)
	f.Add(groupItem(7), groupItem(8), paged)
	f.Add(groupItem(7), itemFor(1, 0.5), ending{Cursor: 1}.encode())
	f.Fuzz(func(t *testing.T, first, second, third []byte) {
		p := comparingPull(s)
		if _, err := s.Accept(sampleTime, p, [][]byte{first, second, third}); err != nil && !errors.Is(err, ErrItems) {
			t.Fatal(err)
		}
		testutil.Must(parseRequest(testutil.Must(s.Request(sampleTime, p, maxRequest))))
		testutil.Must(s.Pass())
	})
}
