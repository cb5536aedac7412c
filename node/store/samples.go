package store

import (
	"bytes"
	crand "crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/pki"
)

// Limits on a node's samples.
const (
	// MaxDimension limits the values in one sample.
	MaxDimension = signature.MaxDimension

	// MaxSamples is the default capacity of a store.
	MaxSamples = 100_000
	// MaxCapacity is the highest capacity. Beyond it, a load's index of keys would not fit a small heap, and the limit
	// on a manifest would make most scattered deletions renumber and resend the surviving samples.
	MaxCapacity = 1_000_000
	// maxStored is the most samples in a file. A load that is interrupted can leave all received ones beside its own.
	maxStored = 2 * MaxCapacity
	// MaxSampleBytes is the most bytes of values at the default capacity. The file is larger, with free and partly
	// full pages.
	MaxSampleBytes = MaxSamples * signature.MaxDimension * valueSize
	MaxTombstones  = 100_000

	batchBytes  = 4 << 20 // of values that one transaction adds or removes
	valueSize   = 4
	passSamples = 1000      // that one Pass reads
	passBytes   = 256 << 10 // of values that one Pass reads
)

// The buckets and keys of samples.db. A file of an earlier release lacks some of them.
const (
	bucketSamples   = "samples"   // SHA-256 of the values -> number of the load, values
	bucketReceived  = "received"  // rank, hash -> nothing, for the samples that came from peers
	bucketVersions  = "versions"  // hash -> version, day of the deletion, unless the version is 1
	bucketQueue     = "queue"     // priority, position -> version, hash of a tombstone
	bucketLabels    = "labels"    // hash -> label
	bucketManifests = "manifests" // origin -> manifest
	bucketColumns   = "columns"   // origin -> serial number, column names
	bucketUnchecked = "unchecked" // origin -> 1, if its purge was stored without a check of its membership
	bucketRelabels  = "relabels"  // hash -> new label; exists only during a load that relabels many samples

	keyLoad      = "load"      // the number of the last committed load
	keySum       = "sum"       // the summary of all samples that count
	keyLoading   = "loading"   // the number of a load that has begun
	keyCommit    = "commit"    // the hash and summary of that load's samples, once it is decided
	keyRanks     = "ranks"     // the salt of the ranks
	keyReceived  = "received"  // the number of received samples
	keyDeletions = "deletions" // the number of tombstones
	keyIndex     = "index"
	keyRecent    = "recent" // recentChanges

	keyMembers    = "members"    // the IDs of the other members that keep a share
	keyCapacity   = "capacity"   // see SavedCapacity
	keyFinalCount = "final"      // beside keyCommit, the number of samples that the load leaves at most
	keyOverflowed = "overflowed" // 1 if the store has dropped or declined a sample since it became full
)

// sampleLimits are the limits of a store. Tests lower them.
type sampleLimits struct {
	samples       int // unless SetCapacity overrides it
	tombstones    int
	batch         int // samples per transaction
	relabels      int // stored samples that one transaction relabels
	scanned       int // samples that one Pass reads
	uncompared    int // samples up to which a pull does not compare ranges
	setBytes      int // of the node's own manifest
	manifestBytes int64
}

var defaultLimits = sampleLimits{
	samples: MaxSamples, tombstones: MaxTombstones, batch: 10_000, setBytes: records.MaxSerialSet, manifestBytes: MaxManifestBytes,
	relabels: MaxSamples, scanned: passSamples, uncompared: maxUncompared,
}

// ErrLoading means that another load is in progress. Nothing was changed.
var ErrLoading = errors.New("another data load is in progress")

// ErrFull means that a load would exceed the store's capacity.
var ErrFull = fmt.Errorf("too many samples (maximum %d)", MaxSamples)

// Samples is a node's data set. It has its own database, which the first load creates, so that its
// corruption does not affect membership and a long load does not delay state updates. It is safe
// for concurrent use, and maintains these invariants:
//
//   - All samples have the same dimension. Each is stored once, under the hash of its values.
//   - A sample counts once its load is committed, meaning that its load number is at most keyLoad.
//     Other samples are dropped when the load is aborted, or at the first use after a crash.
//   - keySum summarizes the samples that count, and is written in the transaction that commits
//     them.
//   - Once the index is valid and no sweep is pending, every loaded sample has a label, and the
//     origin's manifest lists every label of a sample that counts.
type Samples struct {
	dir    *Dir
	limits sampleLimits

	mu       sync.Mutex
	inner    *Dir // the database; nil until it is opened
	absent   bool // the file does not exist; the directory is locked, so only this process can create it
	loading  bool
	identity *pki.Identity // signs the node's manifest; nil until it is needed
	scan     scan
	ranges   *rangeHashes // nil until a comparison needs them
	share    share

	// corrected replaces the stored summary, whose mean a scan has found wrong, until the next write stores it.
	corrected *signature.Sum

	wroteRecent bool // this process has written keyRecent
	unfinished  bool // Interrupt has ended a change, so the file is not fit for use until it is opened again

	interrupted atomic.Bool // see Interrupt
	resumed     bool        // Pass has called resume

	configured atomic.Int64 // see SetCapacity

	manifestHash atomic.Uint64 // as of the last Pass or commit

	received atomic.Int64          // as of the last Pass
	hash     atomic.Uint64         // as of the last Pass or commit
	suspect  atomic.Bool           // a Pass has failed since the last scan, or that scan found the file gone
	steps    atomic.Uint64         // progress of changes: samples written, removed or examined
	usage    atomic.Pointer[Usage] // as of the last Pass or commit
	last     atomic.Pointer[passResult]
	syncing  atomic.Pointer[time.Time] // when the holder of mu began to wait for a write; else nil
}

// Stat describes the stored samples.
type Stat struct {
	Count     int
	Dimension int
	Received  int   // how many came from peers
	Bytes     int64 // of values
	Sum       signature.Sum
	Hash      uint64 // see [Samples.Hash]; only [Samples.Stat] sets it
}

// Samples returns the directory's samples.
func (d *Dir) Samples() *Samples { return &d.samples }

func (s *Samples) close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inner == nil {
		return nil
	}
	if s.corrected != nil {
		// If this fails, the first scan after the next start corrects the mean again.
		_ = s.write("correct mean", time.Now(), func(*sampleTx) error { return nil })
	}
	return s.inner.closeState()
}

// database opens samples.db. If the file is missing, it creates it if create is set, and otherwise
// returns nil.
func (s *Samples) database(create bool) (*Dir, error) {
	if s.unfinished {
		return nil, ErrInterrupted
	}
	if s.inner != nil {
		return s.inner, nil
	}
	if s.absent && !create {
		return nil, nil
	}

	s.absent = false
	d := &Dir{path: s.dir.path, root: s.dir.root}
	info, err := d.root.Stat(SamplesFile)
	if errors.Is(err, fs.ErrNotExist) {
		if !create {
			s.absent = true
			return nil, nil
		}

		s.syncing.Store(new(time.Now()))
		err = d.createState(SamplesFile, samplesSchema, []string{bucketMeta, bucketSamples})
		s.syncing.Store(nil)
		if err != nil {
			return nil, err
		}
		info, err = d.root.Stat(SamplesFile)
	}
	switch {
	case err != nil:
		return nil, err
	case info.Size() == 0: // bbolt would treat it as a new database
		return nil, fmt.Errorf("%w: the file is empty", ErrDamaged)
	}

	if err := CheckReadable(d.path, SamplesFile); err != nil {
		return nil, err
	}
	err = d.openState(SamplesFile)
	if err == nil {
		err = d.view(checkSamples)
	}
	if err != nil {
		return nil, errors.Join(err, d.closeState())
	}

	s.inner = d
	s.primePass()

	// On a full disk the samples stay readable, and the next change tries again.
	if err := s.settle(time.Now()); err != nil && !errors.Is(err, ErrNoRoom) {
		s.inner = nil
		return nil, errors.Join(err, d.closeState())
	}
	_ = s.importColumns(time.Now()) // the samples are usable without names, and the next start tries again
	return d, nil
}

// inFile attributes err to samples.db, because the text of ErrDamaged names state.db. It adds the
// remedy if the file is damaged.
func inFile(err error) error {
	if !errors.Is(err, ErrDamaged) {
		return &fileError{error: err}
	}
	return remedied{&fileError{err}, samplesRemedy}
}

// samplesRemedy tells an operator how to recover from a damaged samples.db.
const samplesRemedy = "stop the node and move " + SamplesFile + " out of its data directory; " +
	"it then fetches the samples that its peers have, and you can load the others again"

// withoutRemedy removes the remedy from an error about samples that are not a node's yet.
func withoutRemedy(err error) error {
	if e, ok := errors.AsType[*fileError](err); ok {
		return e
	}
	return err
}

// A remedied error ends with what an operator should do about it.
type remedied struct {
	error
	remedy string
}

func (e remedied) Error() string { return e.error.Error() + "; " + e.remedy }
func (e remedied) Unwrap() error { return e.error }

// SplitRemedy returns the text of an error from the samples without its remedy, and the remedy if it has one.
func SplitRemedy(err error) (cause, remedy string) {
	if e, ok := errors.AsType[remedied](err); ok {
		return strings.Replace(err.Error(), e.Error(), e.error.Error(), 1), e.remedy
	}
	return err.Error(), ""
}

type fileError struct {
	error
}

func (e *fileError) Error() string {
	return SamplesFile + ": " + strings.ReplaceAll(e.error.Error(), ErrDamaged.Error(), "damaged")
}

func (e *fileError) Unwrap() error { return e.error }

// checkSamples returns an error unless samples.db has the expected schema version and a bucket of samples.
func checkSamples(tx *bbolt.Tx) error {
	b, err := get(tx, bucketMeta, keySchema)
	switch {
	case err != nil:
		return err
	case len(b) != 4:
		return damaged(bucketMeta, keySchema, "value is %d bytes long, expected 4", len(b))
	case binary.BigEndian.Uint32(b) < oldestSamplesSchema || binary.BigEndian.Uint32(b) > samplesSchema:
		return fmt.Errorf("unsupported schema version %d (expected at most %d); "+
			"use the g2g version that wrote the file, or a newer one", binary.BigEndian.Uint32(b), samplesSchema)
	case tx.Bucket([]byte(bucketSamples)) == nil:
		return fmt.Errorf("%w: bucket %s is missing", ErrDamaged, bucketSamples)
	}
	return nil
}

// use locks s and calls read with the database, unless there is none. Its errors name the file.
func (s *Samples) use(what string, read func(*Dir) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.locked(what, read)
}

// locked is like use for a caller that already holds s.mu.
func (s *Samples) locked(what string, read func(*Dir) error) error {
	d, err := s.database(false)
	if err == nil && d != nil {
		err = read(d)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", what, inFile(err))
	}
	return nil
}

// change calls f once the database exists and is ready. It returns ErrLoading during a load.
func (s *Samples) change(what string, now time.Time, f func() error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.loading {
		return fmt.Errorf("%s: %w", what, ErrLoading)
	}
	_, err := s.database(true)
	if err == nil {
		err = s.prepare(now)
	}
	if err == nil {
		err = f()
	}
	if err != nil {
		return fmt.Errorf("%s: %w", what, inFile(err))
	}
	return nil
}

// inspect is like use, but for reads that need the labels and manifests.
func (s *Samples) inspect(what string, now time.Time, f func(*sampleTx) error) error {
	return s.use(what, func(*Dir) error {
		if err := s.prepare(now); err != nil {
			return err
		}
		return s.read(f)
	})
}

// prepare finishes any interrupted change and makes sure that the index is valid.
func (s *Samples) prepare(now time.Time) (err error) {
	if s.loading { // Begin has prepared the database
		return nil
	}
	if s.identity == nil {
		if s.identity, err = s.dir.EnsureIdentity(crand.Reader); err != nil {
			return err
		}
	}
	if err := s.settle(now); err != nil {
		return err
	}
	// A missing or outdated index has the zero owner, so one comparison detects that case and a file from another
	// node.
	var owner pki.ID
	if err := s.read(func(t *sampleTx) error { owner = t.index.Owner; return nil }); err != nil || owner == s.identity.ID() {
		return err
	}
	if err := s.write("index samples", now, func(t *sampleTx) error { return t.reindex(now) }); err != nil {
		return err
	}
	return s.settle(now)
}

// Stat returns statistics about the stored samples.
func (s *Samples) Stat() (stat Stat, err error) {
	err = s.use("read data statistics", func(*Dir) error {
		return s.read(func(t *sampleTx) error {
			stat = t.stat
			stat.Hash = s.trusted(t.index.hash())
			return nil
		})
	})
	return stat, err
}

// readState returns the statistics of the samples and the number of the last committed load.
func readState(tx *bbolt.Tx) (stat Stat, load uint64, err error) {
	if load, err = number(tx, keyLoad); err != nil {
		return Stat{}, 0, err
	}
	b, err := get(tx, bucketMeta, keySum)
	if err != nil || b == nil {
		return Stat{}, load, err
	}
	if stat.Sum, err = signature.ParseSum(b); err != nil {
		return Stat{}, 0, damaged(bucketMeta, keySum, "%w", err)
	}
	if stat.Sum.Count() > maxStored {
		return Stat{}, 0, damaged(bucketMeta, keySum, "sample count %d exceeds the maximum", stat.Sum.Count())
	}
	received, err := number(tx, keyReceived)
	if err != nil {
		return Stat{}, 0, err
	}
	stat.Received = int(min(received, stat.Sum.Count()))                     //nolint:gosec // at most maxStored
	stat.Count, stat.Dimension = int(stat.Sum.Count()), stat.Sum.Dimension() //nolint:gosec // at most maxStored
	stat.Bytes = int64(stat.Count) * int64(stat.Dimension) * valueSize
	return stat, load, nil
}

// number reads an integer from bucketMeta, or 0 if it is missing.
func number(tx *bbolt.Tx, key string) (uint64, error) {
	b, err := getFixed(tx, bucketMeta, key, 8)
	if err != nil || b == nil {
		return 0, err
	}
	return binary.BigEndian.Uint64(b), nil
}

// committed reports whether the stored sample v belongs to a committed load. lastLoad is the number of the latest one.
func committed(v []byte, lastLoad uint64) bool {
	return len(v) >= 8 && binary.BigEndian.Uint64(v) <= lastLoad
}

// sampleOf decodes a stored sample and verifies its hash.
func sampleOf(k, v []byte) ([]float32, error) {
	if err := verifySample(k, v); err != nil {
		return nil, err
	}
	return decodeValues(v[8:]), nil
}

// verifySample returns ErrDamaged unless a stored sample matches its hash.
func verifySample(k, v []byte) error {
	if len(v) < 8 || (len(v)-8)%valueSize != 0 {
		return damaged(bucketSamples, string(k), "invalid sample length (%d bytes)", len(v))
	}
	if hash := sha256.Sum256(v[8:]); !bytes.Equal(hash[:], k) {
		return damaged(bucketSamples, string(k), "sample does not match its hash")
	}
	return nil
}

// appendValues appends the encoded values of a sample, whose hash is its key.
func appendValues(b []byte, sample []float32) []byte {
	for _, x := range sample {
		if x == 0 {
			x = 0 // negative zero is the same value
		}
		b = binary.BigEndian.AppendUint32(b, math.Float32bits(x))
	}
	return b
}

func decodeValues(b []byte) []float32 {
	sample := make([]float32, len(b)/valueSize)
	decodeInto(sample, b)
	return sample
}

// decodeInto fills a sample with its encoded values.
func decodeInto(sample []float32, b []byte) {
	for i := range sample {
		sample[i] = math.Float32frombits(binary.BigEndian.Uint32(b[i*valueSize:][:valueSize]))
	}
}

// CheckSample returns an error unless a store of the given dimension can hold sample.
func CheckSample(sample []float32, dimension int) error {
	return signature.CheckSample(sample, dimension)
}
