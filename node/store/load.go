package store

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/signature"
)

// LoadOptions select what a load does.
type LoadOptions struct {
	Replace bool // delete the samples of earlier loads that are not in this one
	DryRun  bool // count the changes without making them
}

// A Load adds samples atomically. It is not safe for concurrent use. End it with Commit or Abort.
//
// Until then, it keeps the keys of its samples in memory and their values in temporary files. A dry run, or a load that
// fits in one transaction, needs no file. The counts are valid after Commit.
type Load struct {
	Added     int // samples that are new
	Duplicate int // samples that were already stored, or repeated in the load
	Removed   int // samples of earlier loads that a replacing load deleted
	Displaced int // received samples that were dropped because the store is full

	// FindSpares is called before a commit that needs witnesses for n received samples. It may be nil.
	FindSpares func(ctx context.Context, n int)

	s         *Samples
	opt       LoadOptions
	now       time.Time
	before    Stat
	limit     int // of the store's samples when the load began
	dimension int
	columns   []string
	number    uint64 // marks the stored samples of this load, which do not count yet
	first     uint64 // the load's first serial number
	err       error
	ended     bool

	// Add collects the input.
	keys    loadKeys
	spool   spool
	encoded []byte // a buffer for the values of one sample

	// stage compares it with the store.
	kept       []keptSample
	claimed    []keyRef          // received samples that become this node's own, in key order
	retained   records.SerialSet // in a replacing load, the serial numbers of kept samples that stay in use
	relabeled  []keyRef          // the claimed samples, and the kept ones that are renumbered
	offsets    []uint32          // by position: the serial number of a new or relabeled sample, minus first
	next       uint64            // the number after the load's last serial number
	staged     signature.Sum     // of the new samples
	stagedHash uint64
	prefixes   []uint64 // of the keys of the new samples
}

// A fullError is ErrFull for a store with a given limit.
type fullError struct{ limit int }

func (e fullError) Error() string {
	if e.limit >= MaxCapacity {
		return fmt.Sprintf("too many samples (maximum %d)", e.limit)
	}
	return fmt.Sprintf("too many samples (maximum %d); raise data.capacity, up to %d", e.limit, MaxCapacity)
}

func (e fullError) Unwrap() error { return ErrFull }

// A lastCopiesError is ErrFull for a load that fits only in place of received samples that have no witness.
type lastCopiesError struct{ samples, limit int }

func (e lastCopiesError) Error() string {
	return fmt.Sprintf("nothing was loaded: the node holds at most %d samples, "+
		"and would have to drop %d samples of other nodes that no running member has promised to keep; "+
		"raise data.capacity, load fewer samples, or try again while this node and their origins are running; "+
		"to give them up, use g2g data purge or g2g data clear --received", e.limit, e.samples)
}

func (e lastCopiesError) Unwrap() error { return ErrFull }

// Begin starts a load. It returns ErrLoading if another one is in progress.
func (s *Samples) Begin(now time.Time, opt LoadOptions) (l *Load, err error) {
	l = &Load{s: s, opt: opt, now: now, limit: s.Capacity(), spool: newSpool(s.dir)}
	if opt.DryRun {
		l.before, err = s.Stat()
	} else {
		err = s.change("load data", now, func() error {
			err := s.write("load", now, l.begin)
			s.loading = err == nil
			return err
		})
	}
	if err != nil {
		return nil, err
	}

	if !opt.Replace && l.before.Count > 0 {
		l.dimension = l.before.Dimension
	}
	return l, nil
}

// begin reserves the load's number and first serial number, and records that a load is in progress.
func (l *Load) begin(t *sampleTx) error {
	own, err := t.manifest(t.index.Owner)
	if err != nil {
		return err
	}
	l.before, l.number = t.stat, t.load+1
	l.first = nextVersion(own.Version, l.now)
	if err := t.endLoad(); err != nil { // an earlier g2g version may have left a pending commit
		return err
	}
	return t.setNumber(keyLoading, l.number)
}

// Dimension returns the dimension that the next sample must have, or 0 if it may have any.
func (l *Load) Dimension() int { return l.dimension }

// Add adds one sample. It returns ErrFull once the input alone has too many distinct samples, and ErrNoRoom if the disk
// is full. After an error, the load can only be aborted.
func (l *Load) Add(sample []float32) error {
	if l.err == nil {
		l.err = signature.CheckSample(sample, l.dimension)
	}
	if l.err != nil {
		return l.err
	}
	l.dimension = len(sample)

	l.encoded = appendValues(l.encoded[:0], sample)
	key := sha256.Sum256(l.encoded)
	if !l.keys.add(key) {
		l.Duplicate++
		return nil
	}

	l.err = l.checkLimit(l.keys.count)
	if l.err == nil && !l.opt.DryRun {
		l.err = l.spool.add(&key, l.encoded, l.s.batchSize(l.dimension))
	}
	return l.err
}

// NameColumns records the names of the columns, one for each value of the samples that were added. A node that keeps
// earlier samples with names keeps those names.
func (l *Load) NameColumns(names []string) error {
	if len(names) != l.dimension {
		return fmt.Errorf("got %d column names for samples of dimension %d", len(names), l.dimension)
	}
	l.columns = names
	return nil
}

// checkLimit returns ErrFull unless the load may leave the node with that many own samples. A node that has more than
// its limit, because the limit was lowered, may keep as many.
func (l *Load) checkLimit(own int) error {
	if own > max(l.limit, l.ownBefore()) {
		return fullError{l.limit}
	}
	return nil
}

// ownBefore returns how many loaded samples the node had when the load began.
func (l *Load) ownBefore() int { return l.before.Count - l.before.Received }

// own returns how many loaded samples the node has once the staged load is committed.
func (l *Load) own() int {
	if l.opt.Replace {
		return len(l.kept) + len(l.claimed) + l.Added
	}
	return l.ownBefore() + len(l.claimed) + l.Added
}

// Commit makes all samples of the load count. After an error nothing has changed, unless the error
// says that the change is recorded. A dry run returns what the statistics would be, without the sum,
// and so does a commit that [Samples.Interrupt] leaves for later.
func (l *Load) Commit() (Stat, error) { return l.CommitContext(context.Background()) }

// CommitContext is like [Load.Commit], but aborts the load if ctx ends while the samples are being stored.
func (l *Load) CommitContext(ctx context.Context) (Stat, error) {
	if l.err == nil {
		l.err = l.stage(ctx)
	}
	if l.err == nil {
		l.findSpares(ctx)
		l.err = ctx.Err()
	}
	if l.err != nil {
		return Stat{}, errors.Join(fmt.Errorf("load data: %w", l.err), l.Abort())
	}
	return l.finish()
}

// findSpares calls FindSpares if the staged load displaces samples. Those that it claims cannot make space.
func (l *Load) findSpares(ctx context.Context) {
	_, displaced := l.predict()
	if displaced > 0 && l.FindSpares != nil {
		l.FindSpares(ctx, displaced+len(l.claimed))
	}
}

// finish commits a staged load.
func (l *Load) finish() (Stat, error) {
	l.ended = true
	l.err = errors.New("the data load has already finished")
	if l.opt.Replace {
		l.Removed = max(0, l.ownBefore()-len(l.kept))
	}

	predicted, displaced := l.predict()
	if l.opt.DryRun {
		return l.finishDryRun(predicted, displaced)
	}

	// The lock is held from the check to the end, so that the witnesses remain.
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	l.s.loading = false
	if err := l.checkSpares(displaced); err != nil {
		return Stat{}, errors.Join(err, l.s.settle(l.now))
	}

	stat := predicted
	err := l.s.write("load", l.now, func(t *sampleTx) error { return l.decide(t, predicted.Count) })
	if err != nil {
		err = errors.Join(err, l.s.settle(l.now))
	} else if err = l.s.settleDecided(l.now); err == nil && !l.s.unfinished {
		l.s.toggleRanges(l.prefixes)
		err = l.s.read(func(t *sampleTx) error { stat = t.stat; return nil })
	}
	if err != nil {
		return Stat{}, fmt.Errorf("load data: %w", inFile(err))
	}

	l.Displaced = displaced
	return stat, nil
}

func (l *Load) finishDryRun(predicted Stat, displaced int) (Stat, error) {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	if err := l.checkSpares(displaced); err != nil {
		return Stat{}, err
	}
	l.Displaced = displaced
	return predicted, nil
}

// checkSpares returns ErrFull unless the load can displace that many received samples without dropping one that may be
// the last copy. The caller holds s.mu.
func (l *Load) checkSpares(displaced int) error {
	if displaced == 0 {
		return nil
	}

	var spares int
	err := l.s.read(func(t *sampleTx) error {
		spares = t.countSpares(minWitnesses, displaced+len(l.claimed))
		for _, ref := range l.claimed { // they become the node's own
			if t.isSpare(l.keys.at(ref.position)[:], minWitnesses) {
				spares--
			}
		}
		return nil
	})
	switch {
	case err != nil:
		return inFile(err)
	case spares < displaced:
		return lastCopiesError{samples: displaced - spares, limit: l.limit}
	}
	return nil
}

// decide is the transaction after which the load is certain to take effect, and to leave count samples.
func (l *Load) decide(t *sampleTx, count int) error {
	if err := l.relabel(t); err != nil {
		return err
	}
	// The rest of the load needs no keys, so free their memory.
	l.keys, l.offsets = loadKeys{}, nil

	own, err := t.manifest(t.index.Owner)
	if err != nil {
		return err
	}
	namesSerial := l.next
	named := len(l.columns) > 0 && l.Added+l.Duplicate > 0
	if named {
		l.next++
	}
	// After a restore from a backup, peers may hold samples with the numbers between the manifest's
	// version and this load. Only a replacing load deletes those.
	live := own.Live.With(records.SerialRun{From: own.Version, To: l.next})
	if l.opt.Replace {
		live = l.retained.With(records.SerialRun{From: l.first, To: l.next})
	}

	// A load that adds nothing signs too, because peers may hold a deletion that the file has missed.
	if l.opt.Replace || l.Added+l.Duplicate > 0 {
		if err := t.signChange(l.next, live, l.opt.Replace); err != nil {
			return err
		}
	}
	if named {
		if err := t.nameOwnColumns(namesSerial, l.columns); err != nil {
			return err
		}
	}

	if err := t.setNumber(keyFinalCount, uint64(count)); err != nil { //nolint:gosec // not negative
		return err
	}
	return put(t.Tx, bucketMeta, keyCommit, l.staged.AppendBinary(binary.BigEndian.AppendUint64(nil, l.stagedHash)))
}

// predict returns the statistics that the store has after the load, and how many received samples no longer fit.
func (l *Load) predict() (stat Stat, displaced int) {
	// Received samples keep only the capacity that own samples leave, and are all dropped if a replacement changes the dimension.
	received := max(0, l.before.Received-len(l.claimed)) // samples can arrive during a dry run
	dimension := l.before.Dimension
	if l.dimension != 0 && l.dimension != dimension {
		received, dimension = 0, l.dimension
	}
	// What a store holds beyond a lowered capacity is left to Trim, which spares the last copies.
	limit := max(l.limit, l.before.Count)
	displaced = min(received, max(0, l.own()+received-limit))
	received -= displaced
	count := l.own() + received
	if count == 0 {
		return Stat{}, 0
	}
	return Stat{Count: count, Dimension: dimension, Received: received, Bytes: int64(count) * int64(dimension) * valueSize}, displaced
}

// Abort discards the load. It does nothing after Commit.
func (l *Load) Abort() error {
	if l.ended {
		return nil
	}
	l.ended, l.err = true, errors.New("the data load was aborted")
	l.spool.close()
	if l.opt.DryRun {
		return nil
	}
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	l.s.loading = false
	if err := l.s.settle(l.now); err != nil && !errors.Is(err, ErrInterrupted) { // the next use finishes the rollback
		return fmt.Errorf("abort data load: %w", inFile(err))
	}
	return nil
}

const (
	keysPerChunk = 4096
	minKeySlots  = 16 // a power of two
)

type sampleHash = [sha256.Size]byte

// loadKeys holds the distinct keys of a load. A key's position is the number of keys that were added before it.
//
// It needs about 40 bytes per key. A map would need over twice as much, and a single slice would exist twice while it
// grows.
type loadKeys struct {
	count  int
	chunks [][]sampleHash // all but the last have keysPerChunk keys
	slots  []uint32       // a hash table with linear probing, at most half full: a position plus 1, or 0 if free
	seed   maphash.Seed   // keeps crafted samples from colliding in slots
}

// A keyRef refers to one of the loadKeys.
type keyRef struct {
	prefix   uint32 // of the key; decides nearly every comparison without a cache miss
	position uint32
}

func (k *loadKeys) at(position uint32) *sampleHash {
	return &k.chunks[position/keysPerChunk][position%keysPerChunk]
}

// add gives a key the next position, unless it has one already. It reports whether the key is new.
func (k *loadKeys) add(key sampleHash) bool {
	if 2*k.count >= len(k.slots) {
		k.grow()
	}
	slot := k.slot(&key)
	if *slot != 0 {
		return false
	}

	if k.count%keysPerChunk == 0 {
		k.chunks = append(k.chunks, nil)
	}
	last := len(k.chunks) - 1
	k.chunks[last] = append(k.chunks[last], key)
	k.count++
	*slot = uint32(k.count) //nolint:gosec // a load ends at the store's limit
	return true
}

// slot returns the slot that refers to a key, or else the free one in which it belongs.
func (k *loadKeys) slot(key *sampleHash) *uint32 {
	mask := uint64(len(k.slots) - 1) //nolint:gosec // add has created the table
	i := maphash.Bytes(k.seed, key[:]) & mask
	for k.slots[i] != 0 && *k.at(k.slots[i] - 1) != *key {
		i = (i + 1) & mask
	}
	return &k.slots[i]
}

// grow doubles the hash table.
func (k *loadKeys) grow() {
	k.seed = maphash.MakeSeed()
	k.slots = make([]uint32, max(minKeySlots, 2*len(k.slots)))
	for position := range uint32(k.count) { //nolint:gosec // a load ends at the store's limit
		*k.slot(k.at(position)) = position + 1
	}
}

// sorted returns all keys in ascending order. It frees the hash table, so no key may be added afterward.
func (k *loadKeys) sorted() []keyRef {
	k.slots = nil
	refs := make([]keyRef, k.count)
	for position := range uint32(k.count) { //nolint:gosec // a load ends at the store's limit
		refs[position] = keyRef{prefix: binary.BigEndian.Uint32(k.at(position)[:]), position: position}
	}
	slices.SortFunc(refs, func(a, b keyRef) int {
		if a.prefix != b.prefix {
			return cmp.Compare(a.prefix, b.prefix)
		}
		return bytes.Compare(k.at(a.position)[:], k.at(b.position)[:])
	})
	return refs
}
