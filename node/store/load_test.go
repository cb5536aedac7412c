package store

import (
	"context"
	"crypto/sha256"
	"errors"
	"reflect"
	"runtime"
	"slices"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// smallBatch makes loads of a few dozen samples use a temporary file and several transactions.
const smallBatch = 10

// batchingStore returns a store with the samples 0 to n-1, whose transactions take smallBatch samples.
func batchingStore(t *testing.T, n int) *Samples {
	t.Helper()
	s := openDir(t, t.TempDir()).Samples()
	s.limits.batch = smallBatch
	addSeries(t, s, 0, n)
	return s
}

// beginWith returns a load to which the samples have been added.
func beginWith(t *testing.T, s *Samples, opt LoadOptions, all [][]float32) *Load {
	t.Helper()
	l := testutil.Must(s.Begin(sampleTime, opt))
	for _, sample := range all {
		testutil.NoError(t, l.Add(sample))
	}
	return l
}

func openFiles(s *spool) int {
	return lists.Count(s.parts[:], func(part spoolPart) bool { return part.file != nil })
}

// A load frees its temporary files while it inserts their samples, so that it needs hardly more space than its result.
func TestSpoolShrinksDuringTheInsertion(t *testing.T) {
	s := batchingStore(t, 0)
	l := beginWith(t, s, LoadOptions{}, series(0, 500, 1))
	var open []int
	defer InjectFaults(s.dir.path, func(_, step string) error {
		if step == "commit load" && openFiles(&l.spool) > 0 {
			open = append(open, openFiles(&l.spool))
		}
		return nil
	})()
	testutil.Must(l.Commit())
	if len(open) == 0 || open[0] < spoolParts-1 || open[len(open)-1] != 1 {
		t.Errorf("the batches left %v temporary files, want a decline from about %d to 1", open, spoolParts)
	}
}

func ownManifestOf(t *testing.T, s *Samples) (own records.Manifest) {
	t.Helper()
	testutil.NoError(t, s.inspect("read manifest", sampleTime, func(tx *sampleTx) (err error) {
		own, err = tx.manifest(tx.index.Owner)
		return err
	}))
	return own
}

// serialsOf returns the serial number of each sample, and checks that the node's manifest covers it.
func serialsOf(t *testing.T, s *Samples, all [][]float32) (serials []uint64) {
	t.Helper()
	own := ownManifestOf(t, s)
	testutil.NoError(t, s.inspect("read labels", sampleTime, func(tx *sampleTx) error {
		for _, sample := range all {
			key := sha256.Sum256(itemFor(1, sample...)[3:])
			l, _ := tx.label(key[:])
			if l.origin != own.Origin || !own.Live.Has(l.serial) || l.serial >= own.Version {
				t.Errorf("sample %v has the label %v, which the manifest does not cover", sample, l)
			}
			serials = append(serials, l.serial)
		}
		return nil
	}))
	return serials
}

// expectNoTrace fails the test unless s is as it was before a load, and accepts the next one.
func expectNoTrace(t *testing.T, s *Samples, l *Load, before Stat) {
	t.Helper()
	if got := stat(t, s); !reflect.DeepEqual(got, before) {
		t.Errorf("got %+v after the load, want %+v", got, before)
	}
	if files := listFiles(t, s.dir.path); slices.ContainsFunc(files, isTemporary) || openFiles(&l.spool) > 0 {
		t.Errorf("the temporary file is open, or among %q", files)
	}
	testutil.NoError(t, editSamples(s, func(tx *sampleTx) error {
		rows, labels := tx.bucket(bucketSamples).Stats().KeyN, tx.bucket(bucketLabels).Stats().KeyN
		if rows != before.Count || labels != before.Count {
			t.Errorf("the file has %d samples and %d labels, want %d of each", rows, labels, before.Count)
		}
		return nil
	}))
	testutil.NoError(t, scanSamples(s))
}

// New and claimed samples get consecutive serial numbers in input order, whatever lies between them.
func TestSerialsFollowTheInput(t *testing.T) {
	s := batchingStore(t, 20)
	offer(t, s, series(100, 20, 1))
	var input, numbered [][]float32
	for i := range 20 {
		kept, claimed, fresh := []float32{float32(i)}, []float32{float32(100 + i)}, []float32{float32(200 + i)}
		input = append(input, fresh, kept, claimed, fresh)
		numbered = append(numbered, fresh, claimed)
	}

	l := beginWith(t, s, LoadOptions{}, input)
	got := testutil.Must(l.Commit())
	if l.Added != 20 || l.Duplicate != 60 || got.Count != 60 || got.Received != 0 {
		t.Errorf("got %d added, %d duplicates, %d stored and %d received; want 20, 60, 60 and 0",
			l.Added, l.Duplicate, got.Count, got.Received)
	}
	serials := serialsOf(t, s, numbered)
	for i, serial := range serials {
		if serial != serials[0]+uint64(i) {
			t.Fatalf("got the serial numbers %v, want consecutive ones", serials)
		}
	}
	testutil.NoError(t, scanSamples(s))
}

// Dropping a contiguous part of the input leaves two runs in the manifest.
func TestContiguousDeletionKeepsTheManifestSmall(t *testing.T) {
	s := batchingStore(t, 300)
	loadAt(t, s, 0, LoadOptions{Replace: true}, append(series(0, 100, 1), series(200, 100, 1)...))
	if live := ownManifestOf(t, s).Live; len(live) != 2 {
		t.Errorf("the manifest has %d runs, want 2", len(live))
	}
}

// Samples that are renumbered, because their manifest would be too large, keep their order.
func TestRenumberingKeepsTheOrder(t *testing.T) {
	s := batchingStore(t, 600)
	s.limits.setBytes = 40
	version := ownManifestOf(t, s).Version
	survivors := slices.DeleteFunc(series(0, 600, 1), func(sample []float32) bool { return int(sample[0])%3 == 0 })
	loadAt(t, s, 0, LoadOptions{Replace: true}, survivors)

	renumbered := slices.DeleteFunc(serialsOf(t, s, survivors), func(serial uint64) bool { return serial < version })
	if len(renumbered) < 100 || !slices.IsSorted(renumbered) {
		t.Errorf("got the new serial numbers %v, want at least 100 in ascending order", renumbered)
	}
}

// Repeated samples take neither memory nor disk space, and do not count toward the limit.
func TestDuplicatesCostNothing(t *testing.T) {
	s := batchingStore(t, 0)
	s.limits.samples = 25
	all := series(0, 25, 1)
	l := beginWith(t, s, LoadOptions{}, all)
	steps, undo := failAtStep(s.dir.path, 0)
	allocations := testing.AllocsPerRun(100, func() {
		for _, sample := range all {
			_ = l.Add(sample) // Commit returns the error too
		}
	})
	undo()
	if allocations > 0 && !testenv.Race || len(*steps) > 0 || l.keys.count != 25 {
		t.Errorf("duplicates caused %v allocations and the disk operations %q, and left %d keys", allocations, *steps, l.keys.count)
	}
	testutil.Must(l.Commit())
	expectSampleCount(t, 25, s)
}

// A dry run writes nothing, and a load of one batch makes no temporary file.
func TestLoadsWithoutTemporaryFile(t *testing.T) {
	s := batchingStore(t, 5)
	steps, undo := failAtStep(s.dir.path, 0)
	defer undo()

	dry := beginWith(t, s, LoadOptions{DryRun: true}, series(0, 5*smallBatch, 1))
	if got := testutil.Must(dry.Commit()); got.Count != 5*smallBatch || dry.Duplicate != 5 || len(*steps) > 0 {
		t.Errorf("the dry run predicted %d samples and %d duplicates after the disk operations %q", got.Count, dry.Duplicate, *steps)
	}

	addSeries(t, s, 100, smallBatch)
	if slices.Contains(*steps, "make "+spoolFile) {
		t.Error("a load of one batch made a temporary file")
	}
}

// A node with more own samples than its limit accepts any load that does not increase their number.
func TestLoadAboveLoweredLimit(t *testing.T) {
	for name, c := range map[string]struct {
		replace bool
		input   [][]float32
		want    int // own samples afterward, or 0 for ErrFull
	}{
		"nothing":             {want: 30},
		"the same samples":    {input: series(0, 30, 1), want: 30},
		"as many others":      {replace: true, input: series(15, 30, 1), want: 30},
		"fewer":               {replace: true, input: series(20, 25, 1), want: 25},
		"another dimension":   {replace: true, input: series(0, 30, 2), want: 30},
		"one new sample":      {input: series(30, 1, 1)},
		"one received sample": {input: series(100, 1, 1)},
	} {
		t.Run(name, func(t *testing.T) {
			s := batchingStore(t, 30)
			offer(t, s, series(100, 5, 1))
			s.limits.samples = 20
			var displaced []int
			for _, dryRun := range []bool{true, false} {
				l := beginWith(t, s, LoadOptions{Replace: c.replace, DryRun: dryRun}, c.input)
				got, err := l.Commit()
				if c.want == 0 {
					expectError(t, err, "load data: too many samples (maximum 20); raise data.capacity, up to 1000000")
				} else if err != nil || got.Count-got.Received != c.want {
					t.Errorf("dry run %t: got %d samples, %d received and %v; want %d own ones", dryRun, got.Count, got.Received, err, c.want)
				}
				displaced = append(displaced, l.Displaced)
			}
			if displaced[0] != displaced[1] || displaced[0] > 5 {
				t.Errorf("the dry run and the load displaced %v samples, want equal numbers of at most 5", displaced)
			}
		})
	}
}

// A disk that fills up while a load writes its temporary file, or inserts from it, leaves the store as it was.
func TestLoadFillsTheDisk(t *testing.T) {
	for failing, occurrence := range map[string]int{"make " + spoolFile: 1, "write " + spoolFile: 2, "commit load": 3} {
		t.Run(failing, func(t *testing.T) {
			s := batchingStore(t, 5)
			before := stat(t, s)
			defer InjectFaults(s.dir.path, func(_, step string) error {
				if step != failing {
					return nil
				}
				if occurrence--; occurrence == 0 {
					return syscall.ENOSPC
				}
				return nil
			})()
			_, l, err := loadSamples(s, series(0, 5*smallBatch, 1))
			if !errors.Is(err, ErrNoRoom) {
				t.Errorf("got %v, want ErrNoRoom", err)
			}
			expectNoTrace(t, s, l, before)
		})
	}
}

// The temporary file has no name, so even a process that is killed leaves nothing behind.
func TestTemporaryFileIsUnlinked(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("an open file may keep its name")
	}
	s := batchingStore(t, 0)
	l := beginWith(t, s, LoadOptions{}, series(0, 2*smallBatch, 1))
	if files := listFiles(t, s.dir.path); openFiles(&l.spool) == 0 || slices.ContainsFunc(files, isTemporary) {
		t.Errorf("got the files %q, want an open temporary file that is not among them", files)
	}
	testutil.NoError(t, l.Abort())
}

// A betweenBatches context calls a function each time that a load asks whether it is canceled.
type betweenBatches struct {
	context.Context
	call func()
}

func (c betweenBatches) Err() error {
	c.call()
	return c.Context.Err()
}

// Between the batches of a commit, the samples are unlocked and look as they did before the load.
func TestStoreIsUsableDuringCommit(t *testing.T) {
	s, peer := batchingStore(t, 5), emptyStore(t)
	s.limits.scanned = 7
	before := stat(t, s)
	l := beginWith(t, s, LoadOptions{}, series(0, 5+4*smallBatch, 1))
	var inserted []int
	testutil.Must(l.CommitContext(betweenBatches{t.Context(), func() {
		inserted = append(inserted, len(l.prefixes))
		testutil.Must(s.Pass())
		pull(t, peer, s)
		expectSampleCount(t, before.Count, s, peer)
	}}))
	if got, want := slices.Compact(inserted), []int{0, 10, 20, 30, 40}; !slices.Equal(got, want) {
		t.Errorf("the store was used after %v inserts, want %v", got, want)
	}
	testutil.NoError(t, errors.Join(scanSamples(s), scanSamples(s)))
	pull(t, peer, s)
	expectSampleCount(t, 5+4*smallBatch, s, peer)
}

// A commit whose context ends stops after the current batch, even the last one, and rolls back.
func TestCanceledCommitRollsBack(t *testing.T) {
	for _, cancelAt := range []int{0, 2 * smallBatch, 4 * smallBatch} {
		s := batchingStore(t, 5)
		before := stat(t, s)
		l := beginWith(t, s, LoadOptions{Replace: true}, series(100, 4*smallBatch, 1))
		ctx, cancel := context.WithCancel(t.Context())
		_, err := l.CommitContext(betweenBatches{ctx, func() {
			if len(l.prefixes) == cancelAt {
				cancel()
			}
		}})
		cancel()
		if !errors.Is(err, context.Canceled) || len(l.prefixes) != cancelAt {
			t.Errorf("got %v after %d inserts, want context.Canceled after %d", err, len(l.prefixes), cancelAt)
		}
		expectNoTrace(t, s, l, before)
	}
}
