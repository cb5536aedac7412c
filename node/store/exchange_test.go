package store

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/signature"
	"github.com/g2g-net/g2g/node/testenv"
)

// pull runs one round of requests and returns how many samples changed.
func pull(t *testing.T, caller, responder *Samples) (fresh int) {
	t.Helper()
	return pullWith(t, &Pull{}, caller, responder).Fresh
}

// pullWith runs one round of requests with p and returns the combined result.
func pullWith(t *testing.T, p *Pull, caller, responder *Samples) (all Accepted) {
	t.Helper()
	for more := true; more; {
		request, err := caller.Request(sampleTime, p, 56<<10)
		testutil.NoError(t, err)
		items, err := responder.Answer(sampleTime, request, 56<<10)
		testutil.NoError(t, err)
		took, err := caller.Accept(sampleTime, p, items)
		testutil.NoError(t, err)
		all.Fresh, all.Overrode, all.NoRoom = all.Fresh+took.Fresh, all.Overrode || took.Overrode, all.NoRoom || took.NoRoom
		all.Dropped, all.Merged = all.Dropped+took.Dropped, all.Merged || took.Merged
		more = took.More
	}
	return all
}

// loaded returns a new store with n random samples derived from seed.
func loaded(t *testing.T, seed uint64, n int) *Samples {
	t.Helper()
	s := openDir(t, t.TempDir()).Samples()
	_, _, err := loadSamples(s, randomSamples(seed, n))
	testutil.NoError(t, err)
	return s
}

func stat(t *testing.T, s *Samples) Stat {
	t.Helper()
	st, err := s.Stat()
	testutil.NoError(t, err)
	return st
}

// Two nodes that pull from each other end up with the same samples, sums and hash, also after a deletion.
func TestTwoNodesConverge(t *testing.T) {
	testenv.Medium(t)
	a, b := loaded(t, 1, 2500), loaded(t, 2, 300)
	if n := pull(t, b, a); n != 2500 {
		t.Errorf("b received %d samples, want 2500", n)
	}
	if n := pull(t, a, b); n != 300 {
		t.Errorf("a received %d samples, want 300", n)
	}
	if n := pull(t, a, b) + pull(t, b, a); n != 0 {
		t.Errorf("repeated pulls changed %d samples, want 0", n)
	}
	if sa, sb := stat(t, a), stat(t, b); !sa.Sum.SameSamples(sb.Sum) || sa.Received != 300 || sb.Received != 2500 {
		t.Errorf("a received %d of %d samples and b %d of %d, want 300 and 2500 of 2800 with equal sums",
			sa.Received, sa.Count, sb.Received, sb.Count)
	}
	sameHash := func() { // a full scan also checks the samples against their sum
		t.Helper()
		testutil.NoError(t, errors.Join(scanSamples(a), scanSamples(b)))
		if a.Hash() != b.Hash() || a.Hash() == 0 {
			t.Errorf("got hashes %x and %x, want them equal and non-zero", a.Hash(), b.Hash())
		}
	}
	sameHash()
	n, err := a.Clear(sampleTime, false)
	testutil.NoError(t, err)
	if n != 2500 {
		t.Errorf("Clear removed %d samples, want 2500", n)
	}
	_, err = a.Pass()
	testutil.NoError(t, err)
	if a.Hash() == b.Hash() {
		t.Error("different sample sets have the same hash")
	}
	if n := pull(t, b, a); n != 2500 {
		t.Errorf("b received %d deletions, want 2500", n)
	}
	sameHash()
	if sa, sb := stat(t, a), stat(t, b); sa.Count != 300 || sb.Count != 300 {
		t.Errorf("%d and %d samples are left, want 300 each", sa.Count, sb.Count)
	}
}

// around makes each node pull from the next in a ring, often enough for a change and its response to reach all.
func around(t *testing.T, nodes ...*Samples) {
	t.Helper()
	for range 3 * len(nodes) {
		for i, s := range nodes {
			pull(t, s, nodes[(i+1)%len(nodes)])
		}
	}
}

// A sample that its origin deletes disappears everywhere, and old copies do not bring it back. The second Clear deletes the
// last samples in the network.
func TestDeletionReachesAll(t *testing.T) {
	nodes := []*Samples{loaded(t, 1, 0), loaded(t, 2, 40), loaded(t, 3, 0), loaded(t, 4, 60)}
	around(t, nodes...)
	expectSampleCount(t, 100, nodes...)
	for _, c := range []struct{ node, left int }{{1, 60}, {3, 0}} {
		_, err := nodes[c.node].Clear(sampleTime, false)
		testutil.NoError(t, err)
		around(t, nodes...)
		expectSampleCount(t, c.left, nodes...)
	}
	if n := offer(t, nodes[0], randomSamples(2, 40)); n != 0 {
		t.Errorf("%d old copies of deleted samples were accepted, want 0", n)
	}
	_, _, err := loadSamples(nodes[0], randomSamples(4, 60)) // loading them again does bring them back
	testutil.NoError(t, err)
	around(t, nodes...)
	expectSampleCount(t, 60, nodes...)
}

// A node keeps a sample that it loaded itself when another node deletes it, and the others get it back from there.
func TestOwnSamplesSurviveOthersDeletions(t *testing.T) {
	a, b, c := loaded(t, 1, 30), loaded(t, 1, 30), loaded(t, 2, 0)
	around(t, a, b, c)
	for range 3 {
		_, err := a.Clear(sampleTime, false)
		testutil.NoError(t, err)
		expectSampleCount(t, 0, a)
		around(t, a, b, c)
		expectSampleCount(t, 30, a, b, c)
		if st := stat(t, a); st.Received != 30 {
			t.Errorf("got %d samples from peers, want 30", st.Received)
		}
		_, _, err = loadSamples(a, randomSamples(1, 30)) // they become its own again
		testutil.NoError(t, err)
	}
	_, err := a.Clear(sampleTime, false)
	testutil.NoError(t, err)
	pullWith(t, &Pull{Legacy: true}, b, a) // the same through tombstones
	expectSampleCount(t, 30, b)
	pullWith(t, &Pull{Legacy: true}, a, b)
	expectSampleCount(t, 30, a)
	_, err = b.Clear(sampleTime, false)
	testutil.NoError(t, err)
	pullWith(t, &Pull{Legacy: true}, a, b)
	around(t, a, b, c)
	expectSampleCount(t, 0, a, b, c)
}

// Dropping the samples received from peers does not delete them. They come back as long as peers have them, even if they
// were once deleted and loaded again.
func TestCopiesComeBack(t *testing.T) {
	a, b := loaded(t, 1, 30), loaded(t, 2, 10)
	for range 2 {
		around(t, a, b)
		n, err := b.Clear(sampleTime, true)
		testutil.NoError(t, err)
		if n != 30 {
			t.Errorf("Clear dropped %d received samples, want 30", n)
		}
		expectSampleCount(t, 10, b)
		around(t, a, b)
		expectSampleCount(t, 40, a, b)
		_, err = a.Clear(sampleTime, false)
		testutil.NoError(t, err)
		_, _, err = loadSamples(a, randomSamples(1, 30))
		testutil.NoError(t, err)
	}
}

// editSamples runs a transaction on the samples.
func editSamples(s *Samples, f func(*sampleTx) error) error {
	return s.change("edit", sampleTime, func() error { return s.write("edit", sampleTime, f) })
}

// offer passes samples to s as if a peer had sent them, and returns how many were new.
func offer(t *testing.T, s *Samples, all [][]float32) (fresh int) {
	t.Helper()
	items := make([][]byte, len(all))
	for i, sample := range all {
		items[i] = itemFor(1, sample...)
	}
	took, err := s.Accept(sampleTime, &Pull{}, items)
	testutil.NoError(t, err)
	return took.Fresh
}

// itemFor encodes a sample as a replication item.
func itemFor(version uint16, sample ...float32) []byte {
	b := binary.BigEndian.AppendUint16([]byte{itemSample}, version)
	for _, x := range sample {
		b = binary.BigEndian.AppendUint32(b, math.Float32bits(x))
	}
	return b
}

// held returns the set of stored samples, identified by their first value.
func held(t *testing.T, s *Samples) map[int]bool {
	t.Helper()
	all := map[int]bool{}
	for _, sample := range testutil.Must(s.Draw(rand.New(rand.NewPCG(1, 1)), MaxSamples)) {
		all[int(sample[0])] = true
	}
	return all
}

// A full store holds a uniform random subset of the samples it was offered, regardless of order and repeats. Each node picks
// a different subset, and keeps its own samples.
func TestFullSetIsUniform(t *testing.T) {
	const slots, own, offered = 400, 100, 3000
	seen := map[int]int{}
	for range 2 {
		s := openDir(t, t.TempDir()).Samples()
		_, _, err := loadSamples(s, series(10_000, own, 1))
		testutil.NoError(t, err)
		s.limits.samples = own + slots
		for range 5 { // the first third is offered five times, before the rest
			offer(t, s, series(1, offered/3, 1))
		}
		offer(t, s, series(1+offered/3, 2*offered/3, 1))
		if n := offer(t, s, series(1, offered, 1)); n != 0 {
			t.Errorf("%d displaced samples were accepted again, want 0", n)
		}
		thirds := [3]int{}
		all := held(t, s)
		for i := range offered {
			if all[1+i] {
				thirds[3*i/offered]++
				seen[i]++
			}
		}
		for _, n := range thirds {
			if n < slots/3-50 || n > slots/3+50 {
				t.Errorf("got %v samples from each third, want %d each, give or take 50", thirds, slots/3)
			}
		}
		for i := range own {
			if !all[10_000+i] {
				t.Fatal("a sample that the node loaded itself was displaced")
			}
		}
		if n := len(all); n != own+slots {
			t.Errorf("got %d samples, want %d", n, own+slots)
		}
		responder := openDir(t, t.TempDir()).Samples()
		_, _, err = loadSamples(responder, series(1, offered, 1))
		testutil.NoError(t, err)
		items, err := responder.Answer(sampleTime, testutil.Must(s.Request(sampleTime, &Pull{Legacy: true}, 4096)), 1<<20)
		if err != nil || len(items) != 1 {
			t.Errorf("a peer sent %d samples that the full store would not keep (error %v), want 0", len(items)-1, err)
		}
	}
	both := 0
	for _, n := range seen {
		both += n - 1
	}
	if both > slots/3 {
		t.Errorf("two nodes have %d of %d samples in common, want at most a third", both, slots)
	}
}

// A load into a full store displaces samples from peers, but never the node's own. An aborted load displaces nothing.
func TestLoadDisplacesReceivedSamples(t *testing.T) {
	s := openDir(t, t.TempDir()).Samples()
	_, _, err := loadSamples(s, series(10_000, 10, 1))
	testutil.NoError(t, err)
	offer(t, s, series(1, 50, 1))
	s.limits.samples = 60
	l, err := s.Begin(sampleTime, LoadOptions{})
	testutil.NoError(t, err)
	for _, sample := range append(series(20_000, 45, 1), series(1, 6, 1)...) { // 45 new samples and 6 of the 50 received ones
		testutil.NoError(t, l.Add(sample))
	}
	if err := l.flush(); !errors.Is(err, ErrFull) {
		t.Errorf("51 samples for 50 slots: got %v, want ErrFull", err)
	}
	testutil.NoError(t, l.Abort())
	if n := len(held(t, s)); n != 60 {
		t.Errorf("got %d samples after the aborted load, want 60", n)
	}
	_, l, err = loadSamples(s, append(series(20_000, 44, 1), series(1, 6, 1)...))
	testutil.NoError(t, err)
	all, st := held(t, s), stat(t, s)
	if l.Added != 44 || l.Duplicate != 6 || len(all) != 60 || st.Count != 60 || st.Received != 0 {
		t.Errorf("got %d added, %d duplicates, %d stored and %d from peers; want 44, 6, 60 and 0",
			l.Added, l.Duplicate, len(all), st.Received)
	}
	for _, own := range append(append(series(10_000, 10, 1), series(1, 6, 1)...), series(20_000, 44, 1)...) {
		if !all[int(own[0])] {
			t.Errorf("own sample %g is missing", own[0])
		}
	}
}

// The scan continues while a load drops the samples from peers, and reports no damage.
func TestScanDuringLoad(t *testing.T) {
	s := openDir(t, t.TempDir()).Samples()
	offer(t, s, series(0, 2500, 1))
	_, err := s.Pass()
	testutil.NoError(t, err)
	l, err := s.Begin(sampleTime, LoadOptions{})
	testutil.NoError(t, err)
	testutil.NoError(t, l.Add([]float32{1, 2})) // another dimension, so all received samples are dropped
	testutil.NoError(t, l.flush())
	testutil.NoError(t, scanSamples(s))
	if _, err := s.Accept(sampleTime, &Pull{}, [][]byte{itemFor(1, 5)}); !errors.Is(err, ErrLoading) {
		t.Errorf("Accept during a load: got %v, want ErrLoading", err)
	}
	st, err := l.Commit()
	testutil.NoError(t, err)
	testutil.NoError(t, scanSamples(s))
	if st.Count != 1 || st.Dimension != 2 || st.Received != 0 {
		t.Errorf("Commit = %+v, want one own sample of dimension 2", st)
	}
	if _, _, err := loadSamples(s, series(0, 5, 1)); err == nil {
		t.Error("a load was accepted although its dimension differs from that of the node's own samples")
	}
}

// Heartbeats depend on Pass, so it must not wait for a long change that is making progress. If the change has made no
// progress since the last Pass, the next one blocks.
func TestPassDuringLongChange(t *testing.T) { testutil.Bubble(t, testPassDuringLongChange) }

func testPassDuringLongChange(t *testing.T) {
	s := openDir(t, t.TempDir()).Samples()
	_, _, err := loadSamples(s, series(0, 5, 1))
	testutil.NoError(t, err)
	_, err = s.Pass()
	testutil.NoError(t, err)
	after := make(chan signature.Sum, 1)
	testutil.NoError(t, editSamples(s, func(tx *sampleTx) error {
		for range 2 {
			key, _ := tx.bucket(bucketSamples).Cursor().First()
			testutil.NoError(t, tx.remove(bytes.Clone(key)))
			if n := testutil.Must(s.Pass()).Count(); n != 5 {
				t.Errorf("Pass during the change counted %d samples, want the previous 5", n)
			}
		}
		go func() { after <- testutil.Must(s.Pass()) }()
		synctest.Wait()
		return nil
	}))
	if n := (<-after).Count(); n != 3 {
		t.Errorf("Pass without progress counted %d samples, want 3 because it waits for the change", n)
	}
	testutil.NoError(t, scanSamples(s))
}

// One malformed item from a peer causes the whole batch to be refused.
func TestMalformedItemsAreRefused(t *testing.T) {
	s := loaded(t, 1, 5)
	good := itemFor(1, make([]float32, 20)...)
	deletion := make([]byte, 39)
	deletion[0], deletion[2] = itemTombstone, 2
	nan := make([]float32, 20)
	nan[3] = float32(math.NaN())
	minus := make([]float32, 20)
	minus[3] = float32(math.Copysign(0, -1))
	for what, item := range map[string][]byte{
		"truncated record":                  {itemSample, 0},
		"not a sample or a deletion record": {9, 0, 1, 0, 0, 0, 0},
		"it must be finite":                 itemFor(1, nan...),
		"negative zero":                     itemFor(1, minus...),
		"dimension 21, but the other samples have dimension 20": itemFor(1, make([]float32, 21)...),
		"no values":                     itemFor(1),
		"a sample or":                   itemFor(2, make([]float32, 20)...),
		"or a deletion":                 append([]byte{itemTombstone, 0, 3}, deletion[3:]...),
		"item 2: not a":                 deletion[:38],
		"item 2: not a sample or a del": {itemLegacyEnd, 1, 2, 3},
	} {
		took, err := s.Accept(sampleTime, &Pull{}, [][]byte{good, item})
		if !errors.Is(err, ErrItems) || !strings.Contains(err.Error(), what) || took.Fresh != 0 {
			t.Errorf("Accept: want ErrItems with %q and nothing accepted, got %v", what, err)
		}
	}
	empty := openDir(t, t.TempDir()).Samples()
	if _, err := empty.Accept(sampleTime, &Pull{}, [][]byte{itemFor(1, 1), itemFor(1, 1, 2)}); !errors.Is(err, ErrItems) {
		t.Errorf("batch with two dimensions: got %v, want ErrItems", err)
	}
	expectSampleCount(t, 5, s)
	expectSampleCount(t, 0, empty)
	testutil.NoError(t, scanSamples(s))
}

// A malformed request is refused. The response to a request with any range fits in the given size limit.
func TestMalformedSampleRequestsAreRefused(t *testing.T) {
	s := loaded(t, 1, 3000)
	good, err := s.Request(sampleTime, &Pull{Legacy: true}, 4096)
	testutil.NoError(t, err)
	for _, bad := range [][]byte{nil, append(good[:requestHead:requestHead], make([]byte, 4*(maxNamed+1))...), good[:10], good[:len(good)-1], append(append([]byte{}, good...), 1, 2, 3, 4), append([]byte{4}, good[1:]...)} {
		if _, err := s.Answer(sampleTime, bad, 1000); !errors.Is(err, ErrItems) {
			t.Errorf("malformed request of %d bytes: got %v, want ErrItems", len(bad), err)
		}
	}
	backwards := make([]byte, requestHead)
	backwards[0] = requestLegacy
	copy(backwards[5:], "\xff\xff\xff\xff\xff\xff\xff\xff\x00\x00\x00\x00\x00\x00\x00\x01")
	for _, limit := range []int{-5, 0, 20, 1000, 56 << 10} {
		for _, asked := range [][]byte{backwards, append([]byte{requestLegacy}, make([]byte, requestHead-1)...)} {
			items, err := s.Answer(sampleTime, asked, limit)
			testutil.NoError(t, err)
			size := 0
			for _, item := range items {
				size += len(item) + ItemFrame
			}
			if size > max(limit, 9+ItemFrame) {
				t.Errorf("the response has %d bytes, but the limit is %d", size, limit)
			}
		}
	}
}

// A request scans a limited number of samples, and the next one resumes at its cursor. A peer whose samples have another
// dimension receives none.
func TestAnswersAreBounded(t *testing.T) {
	s := openDir(t, t.TempDir()).Samples()
	_, _, err := loadSamples(s, series(0, maxWalk+2000, 1))
	testutil.NoError(t, err)
	asked := make([]byte, requestHead)
	asked[0], asked[5+2*8+7] = requestLegacy, 1 // the caller is full of samples of rank 0, so it wants none
	parts := 0
	for end := uint64(1); end != 0; parts++ {
		items, err := s.Answer(sampleTime, asked, 56<<10)
		testutil.NoError(t, err)
		if len(items) != 1 {
			t.Fatalf("got %d items, want only the end marker", len(items))
		}
		end = binary.BigEndian.Uint64(items[0][1:])
		binary.BigEndian.PutUint64(asked[5:], end)
	}
	if parts != 2 {
		t.Errorf("the scan took %d requests, want 2", parts)
	}
	if items, err := s.Answer(sampleTime, testutil.Must(loaded(t, 1, 1).Request(sampleTime, &Pull{Legacy: true}, 4096)), 56<<10); err != nil || len(items) != 1 || items[0][0] != itemLegacyEnd {
		t.Errorf("caller with another dimension: got %d items, %v; want only the end marker", len(items), err)
	}
}

// Tombstones that a peer invents or echoes stay within the limit, and do not displace those that
// the node still has to deliver.
func TestRelayedTombstonesDisplaceNone(t *testing.T) {
	s, old := loaded(t, 1, 100), loaded(t, 2, 0)
	s.limits.tombstones = 150
	pullWith(t, &Pull{Legacy: true}, old, s)
	flood := func(from int) {
		var items [][]byte
		for i := range 200 {
			key := sha256.Sum256(binary.BigEndian.AppendUint32(nil, uint32(from+i)))
			items = append(items, entry{key: key[:], version: 2, day: math.MaxUint32}.encode())
		}
		if took := testutil.Must(s.Accept(sampleTime, &Pull{Legacy: true}, items)); took.Fresh != 0 {
			t.Errorf("fabricated tombstones changed %d samples, want 0", took.Fresh)
		}
	}
	flood(0)
	testutil.Must(s.Clear(sampleTime, false))
	flood(1000)
	testutil.NoError(t, editSamples(s, func(tx *sampleTx) error {
		tx.walk(0, func(e entry) bool {
			if e.day != dayOf(sampleTime) {
				t.Errorf("a tombstone has day %d, want the local day %d", e.day, dayOf(sampleTime))
			}
			return true
		})
		if n := tx.bucket(bucketVersions).Stats().KeyN; n != 150 || tx.deletions != 150 {
			t.Errorf("%d tombstones are stored and %d counted, want 150", n, tx.deletions)
		}
		return nil
	}))
	pullWith(t, &Pull{Legacy: true}, old, s)
	expectSampleCount(t, 0, s, old)
}

// A replacing load deletes the node's previous samples everywhere. It keeps the samples from peers, and may include some of
// them.
func TestReplaceReachesAll(t *testing.T) {
	a, b := loaded(t, 1, 30), loaded(t, 2, 10)
	around(t, a, b)
	for _, c := range []struct {
		all                             [][]float32
		removed, count, received, later int // at a after the load; later is the count at both after replication
	}{
		{append(randomSamples(1, 20), randomSamples(2, 4)...), 10, 30, 6, 30},
		{randomSamples(3, 7), 24, 13, 6, 17}, // four samples that b also loaded come back
	} {
		l, err := a.Begin(sampleTime, LoadOptions{Replace: true})
		testutil.NoError(t, err)
		for _, sample := range c.all {
			testutil.NoError(t, l.Add(sample))
		}
		st, err := l.Commit()
		testutil.NoError(t, err)
		around(t, a, b)
		testutil.NoError(t, scanSamples(a))
		if st.Count != c.count || st.Received != c.received || l.Removed != c.removed {
			t.Errorf("got %d samples, %d from peers and %d removed; want %d, %d and %d",
				st.Count, st.Received, l.Removed, c.count, c.received, c.removed)
		}
		expectSampleCount(t, c.later, a, b)
	}
}
