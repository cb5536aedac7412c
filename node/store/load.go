package store

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/data/manifest"
	"github.com/g2g-net/g2g/node/signature"
)

// LoadOptions select what a load does.
type LoadOptions struct {
	Replace bool // delete the samples of earlier loads that are not in this one
	DryRun  bool // count the changes without making them
}

type sampleHash = [sha256.Size]byte

// A Load adds samples atomically. It is not safe for concurrent use. End it with Commit or Abort.
type Load struct {
	Added     int // samples that are new
	Duplicate int // samples that were already stored, or repeated in the load
	Removed   int // samples of earlier loads that a replacing load deleted
	Displaced int // received samples that were dropped because the store is full

	s         *Samples
	opt       LoadOptions
	now       time.Time
	before    Stat
	dimension int
	number    uint64 // marks the stored samples of this load, which do not count yet
	first     uint64 // the load's first serial number
	next      uint64

	batch      []stagedSample
	seen       map[sampleHash]struct{}
	staged     signature.Sum // of the new samples
	stagedHash uint64
	prefixes   []uint64     // of the keys of the new samples
	kept       []uint64     // the serial numbers of samples that an earlier load added too
	claimed    []sampleHash // received samples that become this node's own
	err        error
	ended      bool
}

type stagedSample struct {
	key   sampleHash
	value []byte
}

// Begin starts a load. It returns ErrLoading if another one is in progress.
func (s *Samples) Begin(now time.Time, opt LoadOptions) (l *Load, err error) {
	l = &Load{s: s, opt: opt, now: now, seen: map[sampleHash]struct{}{}}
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
	// Own samples that stay fix the dimension. Received samples do not, because a load can displace them.
	if !opt.Replace && l.before.Count > l.before.Received {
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
	l.next = l.first
	if err := t.endLoad(); err != nil { // an earlier g2g version may have left a pending commit
		return err
	}
	return t.setNumber(keyLoading, l.number)
}

// Dimension returns the dimension that the next sample must have, or 0 if it may have any.
func (l *Load) Dimension() int { return l.dimension }

// Add adds one sample. After an error, the load can only be aborted.
func (l *Load) Add(sample []float32) error {
	if l.err == nil {
		l.err = signature.CheckSample(sample, l.dimension)
	}
	if l.err != nil {
		return l.err
	}
	l.dimension = len(sample)

	// A stored sample consists of the load's number (8 bytes) and the values. Its key is the hash of the values.
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 8+valueSize*len(sample)), l.number)
	for _, x := range sample {
		if x == 0 {
			x = 0 // negative zero is the same value
		}
		b = binary.BigEndian.AppendUint32(b, math.Float32bits(x))
	}

	key := sha256.Sum256(b[8:])
	if _, repeated := l.seen[key]; repeated {
		l.Duplicate++
		return nil
	}

	l.seen[key] = struct{}{}
	l.batch = append(l.batch, stagedSample{key, b})
	if len(l.batch) >= l.s.batchSize(l.dimension) {
		l.err = l.flush()
	}
	return l.err
}

// flush stores the batch as samples that do not count yet.
func (l *Load) flush() (err error) {
	slices.SortFunc(l.batch, func(a, b stagedSample) int { return bytes.Compare(a.key[:], b.key[:]) })
	stage := func(t *sampleTx) error {
		for _, sample := range l.batch {
			if err := l.stage(t, sample); err != nil {
				return err
			}
		}
		return nil
	}

	l.s.mu.Lock()
	defer l.s.mu.Unlock()

	switch {
	case l.s.inner == nil: // a dry run without a database
		l.Added += len(l.batch)
	case l.opt.DryRun:
		err = l.s.read(stage)
	default:
		err = l.s.write("load", l.now, stage)
	}
	l.batch = nil
	if err != nil {
		return inFile(err)
	}

	if l.own() > l.s.limits.samples {
		return ErrFull
	}
	return nil
}

// own returns how many loaded samples the node has if the load is committed now.
func (l *Load) own() int {
	if l.opt.Replace {
		return len(l.kept) + len(l.claimed) + l.Added
	}
	return l.before.Count - l.before.Received + len(l.claimed) + l.Added
}

// stage counts one sample of the load as a duplicate or as new. Except in a dry run, it labels and stores a new one.
func (l *Load) stage(t *sampleTx, s stagedSample) error {
	l.s.steps.Add(1)
	key := s.key[:]
	if t.holds(key) {
		l.Duplicate++
		if t.isReceived(key) {
			l.claimed = append(l.claimed, s.key)
			return nil
		}
		own, _ := t.label(key) // a sample that was loaded here has a label
		l.kept = append(l.kept, own.serial)
		return nil
	}

	l.Added++
	if l.opt.DryRun {
		return nil
	}

	sample, err := sampleOf(key, s.value)
	if err != nil {
		return err
	}
	if err := l.staged.Add(sample); err != nil {
		return err
	}
	if err := l.s.scan.stage(key, sample); err != nil {
		return err
	}

	l.stagedHash ^= hashOf(key)
	l.prefixes = append(l.prefixes, binary.BigEndian.Uint64(key))
	if err := l.label(t, key); err != nil {
		return err
	}
	return t.bucket(bucketSamples).Put(key, s.value)
}

// label gives a sample the load's next serial number.
func (l *Load) label(t *sampleTx, key []byte) error {
	l.next++
	return t.setLabel(key, label{t.index.Owner, l.next - 1})
}

// Commit makes all samples of the load count. After an error nothing has changed, unless the error
// says that the change is recorded. A dry run returns what the statistics would be, without the sum.
func (l *Load) Commit() (Stat, error) {
	if l.err == nil {
		l.err = l.flush()
	}
	if l.err != nil {
		return Stat{}, errors.Join(fmt.Errorf("load data: %w", l.err), l.Abort())
	}

	l.ended = true
	l.err = errors.New("the data load has already finished")
	l.seen = nil
	if l.opt.Replace {
		l.Removed = max(0, l.before.Count-l.before.Received-len(l.kept))
	}

	predicted, displaced := l.predict()
	if l.opt.DryRun {
		l.Displaced = displaced
		return predicted, nil
	}

	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	l.s.loading = false

	var stat Stat
	err := l.s.write("load", l.now, l.decide)
	if err != nil {
		err = errors.Join(err, l.s.settle(l.now))
	} else if err = l.s.settleDecided(l.now); err == nil {
		l.s.toggleRanges(l.prefixes)
		err = l.s.read(func(t *sampleTx) error { stat = t.stat; return nil })
	}
	if err != nil {
		return Stat{}, fmt.Errorf("load data: %w", inFile(err))
	}

	l.Displaced = displaced
	return stat, nil
}

// decide is the transaction after which the load is certain to take effect.
func (l *Load) decide(t *sampleTx) error {
	slices.SortFunc(l.claimed, func(a, b sampleHash) int { return bytes.Compare(a[:], b[:]) })
	// Received samples that the load also contains become this node's own.
	for _, key := range l.claimed {
		l.s.steps.Add(1)
		if _, labeled := t.label(key[:]); !labeled {
			t.index.Unlabeled--
		}
		if err := t.unmarkReceived(key[:]); err != nil {
			return err
		}
		if err := l.label(t, key[:]); err != nil {
			return err
		}
	}

	own, err := t.manifest(t.index.Owner)
	if err != nil {
		return err
	}
	// After a restore from a backup, peers may hold samples with the numbers between the manifest's
	// version and this load. Only a replacing load deletes those.
	live := own.Live.With(manifest.Run{From: own.Version, To: l.next})
	if l.opt.Replace {
		live = manifest.SetOf(l.kept).With(manifest.Run{From: l.first, To: l.next})
	}

	// A load that adds nothing signs too, because peers may hold a deletion that the file has missed.
	if l.opt.Replace || l.Added+l.Duplicate > 0 {
		if err := t.signChange(l.next, live, l.opt.Replace); err != nil {
			return err
		}
	}

	return put(t.Tx, bucketMeta, keyCommit, l.staged.AppendBinary(binary.BigEndian.AppendUint64(nil, l.stagedHash)))
}

// predict returns the statistics that the store has after the load, and how many received samples no longer fit.
func (l *Load) predict() (stat Stat, displaced int) {
	// Received samples keep only the capacity that own samples leave, and are all dropped if the dimension changes.
	received := l.before.Received - len(l.claimed)
	dimension := l.before.Dimension
	if l.dimension != 0 && l.dimension != dimension {
		received, dimension = 0, l.dimension
	}
	displaced = max(0, l.own()+received-l.s.limits.samples)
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
	if l.opt.DryRun {
		return nil
	}
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	l.s.loading = false
	if err := l.s.settle(l.now); err != nil {
		return fmt.Errorf("abort data load: %w", inFile(err))
	}
	return nil
}
