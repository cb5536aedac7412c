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
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// pull runs one round of requests and returns how many samples changed.
func pull(t *testing.T, caller, responder *Samples) (fresh int) {
	t.Helper()
	return pullWith(t, &Pull{}, caller, responder).Fresh
}

// pullWith runs one round of requests with p and returns the combined result. It assumes that a purged origin was
// evicted, and that one which overrides its purge has returned.
func pullWith(t *testing.T, p *Pull, caller, responder *Samples) Accepted {
	t.Helper()
	return pullResolving(t, p, caller, responder, func(d Dispute) time.Time { return assumedEnd(d, sampleTime) })
}

func assumedEnd(d Dispute, now time.Time) (ended time.Time) {
	if d.manifest.Purge {
		return now
	}
	return ended
}

// pullResolving is like pullWith. endedAt returns when the membership of a disputed origin ended.
func pullResolving(t *testing.T, p *Pull, caller, responder *Samples, endedAt func(Dispute) time.Time) (all Accepted) {
	t.Helper()
	for more := true; more; {
		request, err := caller.Request(sampleTime, p, 56<<10)
		testutil.NoError(t, err)
		items, err := responder.Answer(sampleTime, request, 56<<10)
		testutil.NoError(t, err)
		took, err := caller.Accept(sampleTime, p, items)
		testutil.NoError(t, err)
		for _, d := range took.Disputes {
			all.Fresh += testutil.Must(caller.Resolve(sampleTime, d, endedAt(d)))
		}
		all.SwappedColumns = all.SwappedColumns || took.SwappedColumns
		all.Fresh, all.Overrode, all.NoRoom = all.Fresh+took.Fresh, all.Overrode || took.Overrode, all.NoRoom || took.NoRoom
		all.Dropped, all.Merged = all.Dropped+took.Dropped, all.Merged || took.Merged
		more = took.More
	}
	return all
}

// storeWithSamples returns a new store that has loaded n random samples. Stores with the same seed load the same samples.
func storeWithSamples(t *testing.T, seed uint64, n int) *Samples {
	t.Helper()
	s := openDir(t, t.TempDir()).Samples()
	_, _, err := loadSamples(s, randomSamples(seed, n))
	testutil.NoError(t, err)
	return s
}

// emptyStore returns a new store that has committed a load without samples, so its database exists.
func emptyStore(t *testing.T) *Samples {
	t.Helper()
	return storeWithSamples(t, 0, 0)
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
	a, b := storeWithSamples(t, 1, 2500), storeWithSamples(t, 2, 300)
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
	expectSameHash := func() { // a full scan also checks the samples against their sum
		t.Helper()
		testutil.NoError(t, errors.Join(scanSamples(a), scanSamples(b)))
		if a.Hash() != b.Hash() || a.Hash() == 0 {
			t.Errorf("got hashes %x and %x, want them equal and non-zero", a.Hash(), b.Hash())
		}
	}
	expectSameHash()
	// a deletes its own samples. The hashes differ until b has pulled the deletion.
	n, err := a.Clear(sampleTime, ownSamples)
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
	expectSameHash()
	if sa, sb := stat(t, a), stat(t, b); sa.Count != 300 || sb.Count != 300 {
		t.Errorf("%d and %d samples are left, want 300 each", sa.Count, sb.Count)
	}
}

// replicateInRing makes each node pull from the next in a ring, often enough for a change and its response to reach all.
func replicateInRing(t *testing.T, nodes ...*Samples) {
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
	nodes := []*Samples{emptyStore(t), storeWithSamples(t, 2, 40), emptyStore(t), storeWithSamples(t, 4, 60)}
	replicateInRing(t, nodes...)
	expectSampleCount(t, 100, nodes...)
	// Node 1 deletes its 40 samples, and then node 3 its 60.
	for _, c := range []struct{ node, left int }{{1, 60}, {3, 0}} {
		_, err := nodes[c.node].Clear(sampleTime, ownSamples)
		testutil.NoError(t, err)
		replicateInRing(t, nodes...)
		expectSampleCount(t, c.left, nodes...)
	}
	// These are the samples that node 1 had loaded.
	if n := offer(t, nodes[0], randomSamples(2, 40)); n != 0 {
		t.Errorf("%d old copies of deleted samples were accepted, want 0", n)
	}
	_, _, err := loadSamples(nodes[0], randomSamples(4, 60)) // loading them again does bring them back
	testutil.NoError(t, err)
	replicateInRing(t, nodes...)
	expectSampleCount(t, 60, nodes...)
}

// A node keeps a sample that it loaded itself when another node deletes it, and the others get it back from there. This
// limits the harm of fabricated tombstones, which affect only replicas whose origin is unknown.
func TestOwnSamplesSurviveOthersDeletions(t *testing.T) {
	// a and b load the same 30 samples.
	a, b, c := storeWithSamples(t, 1, 30), storeWithSamples(t, 1, 30), emptyStore(t)
	replicateInRing(t, a, b, c)
	for range 3 {
		_, err := a.Clear(sampleTime, ownSamples)
		testutil.NoError(t, err)
		expectSampleCount(t, 0, a)
		replicateInRing(t, a, b, c)
		expectSampleCount(t, 30, a, b, c)
		if st := stat(t, a); st.Received != 30 {
			t.Errorf("got %d samples from peers, want 30", st.Received)
		}
		_, _, err = loadSamples(a, randomSamples(1, 30)) // they become its own again
		testutil.NoError(t, err)
	}
	_, err := a.Clear(sampleTime, ownSamples)
	testutil.NoError(t, err)
	// b also keeps its samples if a peer sends it tombstones for them.
	testutil.Must(b.Accept(sampleTime, &Pull{}, tombstonesFor(randomSamples(1, 30))))
	expectSampleCount(t, 30, b)
	pull(t, a, b)
	expectSampleCount(t, 30, a)
	// The samples disappear once b has deleted them too.
	_, err = b.Clear(sampleTime, ownSamples)
	testutil.NoError(t, err)
	replicateInRing(t, a, b, c)
	expectSampleCount(t, 0, a, b, c)
}

// Dropping the samples received from peers does not delete them. They come back as long as peers have them, even if they
// were once deleted and loaded again.
func TestCopiesComeBack(t *testing.T) {
	a, b := storeWithSamples(t, 1, 30), storeWithSamples(t, 2, 10)
	for range 2 {
		replicateInRing(t, a, b)
		n, err := b.Clear(sampleTime, receivedSamples)
		testutil.NoError(t, err)
		if n != 30 {
			t.Errorf("Clear dropped %d received samples, want 30", n)
		}
		expectSampleCount(t, 10, b)
		replicateInRing(t, a, b)
		expectSampleCount(t, 40, a, b)
		// Before the second round, the origin deletes its samples and loads them again.
		_, err = a.Clear(sampleTime, ownSamples)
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

// assumeHeld tells a store that some origins are running and hold all of their samples.
func assumeHeld(t *testing.T, s *Samples, origins ...pki.ID) {
	t.Helper()
	running := lists.Map(origins, func(id pki.ID) Member { return Member{ID: id} })
	testutil.NoError(t, s.SetMembers(sampleTime, Members{Running: running}))
	for _, origin := range origins {
		s.share.inventories.set(origin, inventory{serials: records.SerialSet{{From: 0, To: math.MaxInt64}}})
	}
	s.share.reconsiderAll()
}

// offerSpares is like offer, but labels the samples with an origin that the store assumes to hold them. That witness is
// enough, because no member has space for a second copy.
func offerSpares(t *testing.T, s *Samples, all [][]float32) (fresh int) {
	t.Helper()
	origin := testutil.Must(pki.NewIdentity(rand.NewChaCha8([32]byte{150})))
	assumeHeld(t, s, origin.ID())

	items := [][]byte{append([]byte{itemManifest}, testutil.Must(records.SignManifest(origin, 2, records.SerialSetOf([]uint64{1}))).Encoded...)}
	for _, sample := range all {
		items = append(items, entry{version: 1, label: label{origin.ID(), 1}, labeled: true, values: appendValues(nil, sample)}.encode())
	}
	return testutil.Must(s.Accept(sampleTime, &Pull{}, items)).Fresh
}

// tombstonesFor returns the items that delete the first version of each sample.
func tombstonesFor(all [][]float32) (items [][]byte) {
	for _, sample := range all {
		key := sha256.Sum256(itemFor(1, sample...)[3:])
		items = append(items, entry{key: key[:], version: 2}.encode())
	}
	return items
}

// itemFor encodes a sample as a replication item.
func itemFor(version uint16, sample ...float32) []byte {
	b := binary.BigEndian.AppendUint16([]byte{itemSample}, version)
	for _, x := range sample {
		b = binary.BigEndian.AppendUint32(b, math.Float32bits(x))
	}
	return b
}

// firstValues returns the set of stored samples, identified by their first value.
func firstValues(t *testing.T, s *Samples) map[int]bool {
	t.Helper()
	all := map[int]bool{}
	for _, sample := range testutil.Must(s.Draw(rand.New(rand.NewPCG(1, 1)), MaxSamples)) {
		all[int(sample[0])] = true
	}
	return all
}

// A full store holds a uniform random subset of the samples it was offered, regardless of order and repeats. Each node picks
// a different subset, and keeps its own samples. Fabricated samples therefore never displace those that a node has
// loaded.
func TestFullSetIsUniform(t *testing.T) {
	const slots, own, offered = 400, 100, 3000
	storesHolding := map[int]int{} // for each offered sample, the number of stores that kept it
	for range 2 {                  // two independent stores
		s := openDir(t, t.TempDir()).Samples()
		_, _, err := loadSamples(s, series(10_000, own, 1))
		testutil.NoError(t, err)
		s.limits.samples = own + slots
		for range 5 { // the first third is offered five times, before the rest
			offerSpares(t, s, series(1, offered/3, 1))
		}
		offerSpares(t, s, series(1+offered/3, 2*offered/3, 1))
		if n := offerSpares(t, s, series(1, offered, 1)); n != 0 {
			t.Errorf("%d displaced samples were accepted again, want 0", n)
		}
		// Each third of the offered samples must fill about a third of the slots.
		thirds := [3]int{}
		all := firstValues(t, s)
		for i := range offered {
			if all[1+i] {
				thirds[3*i/offered]++
				storesHolding[i]++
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
		// A peer with all the offered samples sends only the end marker, because the store would discard the others.
		responder := openDir(t, t.TempDir()).Samples()
		_, _, err = loadSamples(responder, series(1, offered, 1))
		testutil.NoError(t, err)
		items, err := responder.Answer(sampleTime, testutil.Must(s.Request(sampleTime, &Pull{phase: phaseSamples}, 4096)), 1<<20)
		if err != nil || len(items) != 1 {
			t.Errorf("a peer sent %d samples that the full store would not keep (error %v), want 0", len(items)-1, err)
		}
	}
	// Two independent choices of 400 among 3000 share about 53 samples, far below a third of the slots.
	inCommon := 0
	for _, n := range storesHolding {
		inCommon += n - 1
	}
	if inCommon > slots/3 {
		t.Errorf("two nodes have %d of %d samples in common, want at most a third", inCommon, slots)
	}
}

// A load into a full store displaces samples from peers, but never the node's own. An aborted load displaces nothing.
func TestLoadDisplacesReceivedSamples(t *testing.T) {
	s := openDir(t, t.TempDir()).Samples()
	_, _, err := loadSamples(s, series(10_000, 10, 1))
	testutil.NoError(t, err)
	offerSpares(t, s, series(1, 50, 1))
	// The store is now full, with 10 own samples and 50 received ones.
	s.limits.samples = 60
	l, err := s.Begin(sampleTime, LoadOptions{})
	testutil.NoError(t, err)
	for _, sample := range append(series(20_000, 45, 1), series(1, 6, 1)...) { // 45 new samples and 6 of the 50 received ones
		testutil.NoError(t, l.Add(sample))
	}
	if err := l.stage(t.Context()); !errors.Is(err, ErrFull) {
		t.Errorf("51 samples for 50 slots: got %v, want ErrFull", err)
	}
	testutil.NoError(t, l.Abort())
	if n := len(firstValues(t, s)); n != 60 {
		t.Errorf("got %d samples after the aborted load, want 60", n)
	}
	// With one sample fewer, the load fits exactly and leaves no received sample.
	_, l, err = loadSamples(s, append(series(20_000, 44, 1), series(1, 6, 1)...))
	testutil.NoError(t, err)
	all, st := firstValues(t, s), stat(t, s)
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
	// One Pass reads only part of the 2500 samples, so the load begins in the middle of a scan.
	_, err := s.Pass()
	testutil.NoError(t, err)
	l, err := s.Begin(sampleTime, LoadOptions{Replace: true})
	testutil.NoError(t, err)
	testutil.NoError(t, l.Add([]float32{1, 2})) // another dimension, so all received samples are dropped
	testutil.NoError(t, l.stage(t.Context()))
	testutil.NoError(t, scanSamples(s))
	if _, err := s.Accept(sampleTime, &Pull{}, [][]byte{itemFor(1, 5)}); !errors.Is(err, ErrLoading) {
		t.Errorf("Accept during a load: got %v, want ErrLoading", err)
	}
	st, err := l.finish()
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
	blockedPass := make(chan signature.Sum, 1)
	testutil.NoError(t, editSamples(s, func(tx *sampleTx) error {
		// Each removal is progress, so the Pass that follows it returns the previous sum at once.
		for range 2 {
			key, _ := tx.bucket(bucketSamples).Cursor().First()
			testutil.NoError(t, tx.remove(bytes.Clone(key)))
			if n := testutil.Must(s.Pass()).Count(); n != 5 {
				t.Errorf("Pass during the change counted %d samples, want the previous 5", n)
			}
		}
		// Nothing has been removed since the last Pass, so this one waits until the change ends.
		go func() { blockedPass <- testutil.Must(s.Pass()) }()
		synctest.Wait()
		return nil
	}))
	if n := (<-blockedPass).Count(); n != 3 {
		t.Errorf("Pass without progress counted %d samples, want 3 because it waits for the change", n)
	}
	testutil.NoError(t, scanSamples(s))
}

// One malformed item from a peer causes the whole batch to be refused.
func TestMalformedItemsAreRefused(t *testing.T) {
	s := storeWithSamples(t, 1, 5)
	good := itemFor(1, make([]float32, 20)...)
	// A valid tombstone with version 2: kind (1 byte), version (2), day (4) and hash (32).
	deletion := make([]byte, 39)
	deletion[0], deletion[2] = itemTombstone, 2
	nan := make([]float32, 20)
	nan[3] = float32(math.NaN())
	negativeZero := make([]float32, 20)
	negativeZero[3] = float32(math.Copysign(0, -1))
	// The last four items all cause the same error, and their keys are different parts of its text.
	for wantText, item := range map[string][]byte{
		"truncated record":                  {itemSample, 0},
		"not a sample or a deletion record": {9, 0, 1, 0, 0, 0, 0},
		"it must be finite":                 itemFor(1, nan...),
		"negative zero":                     itemFor(1, negativeZero...),
		"dimension 21, but the other samples have dimension 20": itemFor(1, make([]float32, 21)...),
		"no values":                     itemFor(1),
		"a sample or":                   itemFor(2, make([]float32, 20)...),                   // a sample with an even version
		"or a deletion":                 append([]byte{itemTombstone, 0, 3}, deletion[3:]...), // a tombstone with an odd version
		"item 2: not a":                 deletion[:38],                                        // a truncated tombstone
		"item 2: not a sample or a del": {itemEnd, 1, 2, 3},                                   // a truncated end marker
	} {
		took, err := s.Accept(sampleTime, &Pull{}, [][]byte{good, item})
		if !errors.Is(err, ErrItems) || !strings.Contains(err.Error(), wantText) || took.Fresh != 0 {
			t.Errorf("Accept: want ErrItems with %q and nothing accepted, got %v", wantText, err)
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
	s := storeWithSamples(t, 1, 3000)
	good, err := s.Request(sampleTime, &Pull{phase: phaseSamples}, 4096)
	testutil.NoError(t, err)
	for _, bad := range [][]byte{
		nil,
		append(good[:requestHead:requestHead], make([]byte, 4*(maxNamed+1))...), // too many names
		good[:10],          // a truncated header
		good[:len(good)-1], // a truncated name
		append(append([]byte{}, good...), 1, 2, 3, 4),     // one name added to a full request
		append([]byte{requestInventory + 1}, good[1:]...), // an unknown kind
		append([]byte{requestSamples - 1}, good[1:]...),   // the reserved kind
	} {
		if _, err := s.Answer(sampleTime, bad, 1000); !errors.Is(err, ErrItems) {
			t.Errorf("malformed request of %d bytes: got %v, want ErrItems", len(bad), err)
		}
	}
	// The range of this request starts at the highest key prefix and ends at 1.
	backwards := make([]byte, requestHead)
	backwards[0] = requestSamples
	copy(backwards[5:], "\xff\xff\xff\xff\xff\xff\xff\xff\x00\x00\x00\x00\x00\x00\x00\x01")
	for _, limit := range []int{-5, 0, 20, 1000, 56 << 10} {
		for _, request := range [][]byte{backwards, append([]byte{requestSamples}, make([]byte, requestHead-1)...)} {
			items, err := s.Answer(sampleTime, request, limit)
			testutil.NoError(t, err)
			size := 0
			for _, item := range items {
				size += len(item) + transfers.ItemFrame
			}
			// The end marker is sent even if it exceeds the limit.
			if size > max(limit, endingSize+transfers.ItemFrame) {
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
	request := make([]byte, requestHead)
	// A caller with samples of another dimension wants none of these, so only maxWalk limits the scan.
	request[0] = requestSamples
	request[requestHead-1] = 20
	requests := 0
	for cursor := uint64(1); cursor != 0; requests++ {
		items, err := s.Answer(sampleTime, request, 56<<10)
		testutil.NoError(t, err)
		if len(items) != 1 {
			t.Fatalf("got %d items, want only the end marker", len(items))
		}
		cursor = binary.BigEndian.Uint64(items[0][1:])
		binary.BigEndian.PutUint64(request[5:], cursor) // the start of the next request's range
	}
	if requests != 2 {
		t.Errorf("the scan took %d requests, want 2", requests)
	}
}

// Tombstones that a peer invents or echoes stay within the limit, and do not displace those that
// the node still has to deliver.
func TestRelayedTombstonesDisplaceNone(t *testing.T) {
	s, unlabeled := storeWithSamples(t, 1, 100), emptyStore(t)
	s.limits.tombstones = 150
	offer(t, unlabeled, randomSamples(1, 100)) // only tombstones can delete these copies
	// flood sends s 200 tombstones for samples that do not exist, dated far in the future.
	flood := func(from int) {
		var items [][]byte
		for i := range 200 {
			key := sha256.Sum256(binary.BigEndian.AppendUint32(nil, uint32(from+i)))
			items = append(items, entry{key: key[:], version: 2, day: math.MaxUint32}.encode())
		}
		if took := testutil.Must(s.Accept(sampleTime, &Pull{}, items)); took.Fresh != 0 {
			t.Errorf("fabricated tombstones changed %d samples, want 0", took.Fresh)
		}
	}
	// The queue is already full when s deletes its 100 samples, and more tombstones arrive afterward.
	flood(0)
	testutil.Must(s.Clear(sampleTime, ownSamples))
	flood(1000)
	testutil.NoError(t, editSamples(s, func(tx *sampleTx) error {
		tx.walk(0, nil, func(e entry) bool {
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
	pull(t, unlabeled, s)
	// All 100 real tombstones survived and reached the peer.
	expectSampleCount(t, 0, s, unlabeled)
}

// A replacing load deletes the node's previous samples everywhere. It keeps the samples from peers, and may include some of
// them.
func TestReplaceReachesAll(t *testing.T) {
	a, b := storeWithSamples(t, 1, 30), storeWithSamples(t, 2, 10)
	replicateInRing(t, a, b)
	for _, c := range []struct {
		all                             [][]float32
		removed, count, received, later int // at a after the load; later is the count at both after replication
	}{
		// 20 of a's own 30 samples, and 4 of b's 10.
		{all: append(randomSamples(1, 20), randomSamples(2, 4)...), removed: 10, count: 30, received: 6, later: 30},
		// 7 new samples. The 4 that b also loaded are removed, and then come back from b.
		{all: randomSamples(3, 7), removed: 24, count: 13, received: 6, later: 17},
	} {
		l, err := a.Begin(sampleTime, LoadOptions{Replace: true})
		testutil.NoError(t, err)
		for _, sample := range c.all {
			testutil.NoError(t, l.Add(sample))
		}
		st, err := l.Commit()
		testutil.NoError(t, err)
		replicateInRing(t, a, b)
		testutil.NoError(t, scanSamples(a))
		if st.Count != c.count || st.Received != c.received || l.Removed != c.removed {
			t.Errorf("got %d samples, %d from peers and %d removed; want %d, %d and %d",
				st.Count, st.Received, l.Removed, c.count, c.received, c.removed)
		}
		expectSampleCount(t, c.later, a, b)
	}
}
