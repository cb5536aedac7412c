package store

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/signature"
)

const (
	loadBytes  = 4 << 20 // that a load writes in one transaction, and so what of it is in memory at once
	loadAtOnce = 10_000  // samples that a load writes in one transaction: bbolt parts a full page only at its end
	dropAtOnce = 10_000  // samples that are removed in one transaction
)

// A Load brings samples in, all of them or none. Nobody but its beginner uses it. End it by Commit or Abort.
type Load struct {
	s         *Samples
	number    uint64
	sum       signature.Sum // of what was there and what is new
	batch     [][]byte
	bytes     int
	now       time.Time                  // of a load that replaces others
	kept      map[[sha256.Size]byte]bool // samples of earlier loads that are in this one; nil where all stay
	Added     int                        // samples that are new
	Duplicate int                        // samples that are there already, or were in the same load
	Removed   int                        // samples that were there, and are not in the load
	err       error

	others bool // no sample was loaded here before: the dimension is the load's to say
	claims claims
}

// Begin begins a load. Only one is under way at a time: another is ErrLoading.
func (s *Samples) Begin() (*Load, error) { return s.begin(&Load{s: s}) }

// Replace begins a load whose Commit deletes the samples of earlier loads that are not in it.
func (s *Samples) Replace(now time.Time) (*Load, error) {
	return s.begin(&Load{s: s, now: now, kept: map[[sha256.Size]byte]bool{}})
}

func (s *Samples) begin(l *Load) (*Load, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.loading {
		return nil, fmt.Errorf("load data: %w", ErrLoading)
	}
	d, err := s.database(true)
	if err == nil {
		err = d.update("load", l.begin)
	}
	if err != nil {
		return nil, fmt.Errorf("load data: %w", inFile(err))
	}
	s.loading = true
	return l, nil
}

func (l *Load) begin(tx *bbolt.Tx) error {
	stat, load, err := readState(tx)
	if err != nil {
		return err
	}
	l.number, l.sum, l.others = load+1, stat.Sum, stat.Received == stat.Count
	if l.kept != nil && !l.others {
		l.others = true
		if l.sum, err = l.s.sumOfPeers(tx); err != nil {
			return err
		}
	}
	return put(tx, bucketMeta, keyLoading, binary.BigEndian.AppendUint64(nil, l.number))
}

// Add takes one sample. An error says what is wrong with it; the load can then only be given up.
func (l *Load) Add(sample []float32) error {
	if l.err != nil {
		return l.err
	}
	l.overOthers(sample)
	if err := signature.CheckSample(sample, l.sum.Dimension()); err != nil {
		l.err = err
		return err
	}
	if l.sum.Dimension() == 0 && l.Dimension() != 0 && l.Dimension() != len(sample) {
		l.err = fmt.Errorf("sample has %d values, but the first sample has %d", len(sample), l.Dimension())
		return l.err
	}
	b := make([]byte, 8, 8+valueSize*len(sample))
	binary.BigEndian.PutUint64(b, l.number)
	for _, x := range sample {
		if x == 0 {
			x = 0 // the negative one is the same value
		}
		b = binary.BigEndian.AppendUint32(b, math.Float32bits(x))
	}
	l.batch, l.bytes = append(l.batch, b), l.bytes+len(b)
	if l.bytes < loadBytes && len(l.batch) < loadAtOnce {
		return nil
	}
	return l.flush()
}

// Dimension is that of the set, or of the first sample of an empty one; 0 before there is any.
func (l *Load) Dimension() int {
	if l.others {
		return 0
	}
	if d := l.sum.Dimension(); d != 0 || len(l.batch) == 0 {
		return d
	}
	return (len(l.batch[0]) - 8) / valueSize
}

// flush writes what has gathered, as samples that do not count yet.
func (l *Load) flush() error {
	l.err = l.write(func(tx *bbolt.Tx) error {
		peers, err := l.s.ofPeers(tx)
		for i := 0; err == nil && i < len(l.batch); i++ {
			err = l.put(tx, peers, l.batch[i])
		}
		return err
	})
	l.batch, l.bytes = nil, 0
	return l.err
}

func (l *Load) write(change func(*bbolt.Tx) error) error {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	err := l.s.inner.update("load", change)
	if err != nil && !errors.Is(err, ErrFull) {
		err = inFile(err)
	}
	return err
}

func (l *Load) put(tx *bbolt.Tx, peers *received, b []byte) error {
	l.s.steps.Add(1)
	hash, samples := sha256.Sum256(b[8:]), tx.Bucket([]byte(bucketSamples))
	l.claims.claim(peers, hash)
	there := samples.Get(hash[:])
	stays := l.kept != nil && !l.kept[hash] && counts(there, l.number-1) && (peers == nil || !peers.isReceived(hash[:]))
	if there != nil {
		l.Duplicate++
		if !stays && !l.claims.gone[hash] {
			return nil
		}
	}
	if l.sum.Count() == MaxSamples {
		sample, err := l.claims.makeRoom(peers)
		if err == nil {
			err = l.sum.Remove(sample)
		}
		if err != nil {
			return err
		}
	}
	sample, err := sampleOf(hash[:], b)
	if err != nil {
		return err
	}
	if err := l.sum.Add(sample); err != nil {
		return err
	}
	switch {
	case stays:
		l.kept[hash] = true
	case there != nil: // it was to make place for others
		delete(l.claims.gone, hash)
	default:
		l.Added++
		return samples.Put(hash[:], b)
	}
	return nil
}

// Commit makes the samples count, all at once. An error means that none does.
func (l *Load) Commit() (stat Stat, err error) {
	if l.err == nil {
		_ = l.flush() // it is in l.err
	}
	if l.err == nil {
		l.err = l.write(func(tx *bbolt.Tx) error {
			if err := l.deleteOthers(tx); err != nil {
				return err
			}
			peers, err := l.s.ofPeers(tx)
			if err != nil {
				return err
			}
			if err := l.claims.settle(peers); err != nil {
				return err
			}
			if err := put(tx, bucketMeta, keySum, l.sum.AppendBinary(nil)); err != nil {
				return err
			}
			if err := put(tx, bucketMeta, keyLoad, binary.BigEndian.AppendUint64(nil, l.number)); err != nil {
				return err
			}
			return tx.Bucket([]byte(bucketMeta)).Delete([]byte(keyLoading))
		})
	}
	if l.err != nil {
		fault := fmt.Errorf("load data: %w", l.err)
		return Stat{}, errors.Join(fault, l.Abort())
	}
	l.end()
	return l.s.Stat()
}

// deleteOthers deletes the samples of earlier loads that are not in one that replaces them, also at peers. What these loaded themselves stays.
func (l *Load) deleteOthers(tx *bbolt.Tx) error {
	if l.kept == nil {
		return nil
	}
	r := &received{tx: tx, steps: &l.s.steps}
	err := r.begin()
	if err == nil {
		l.Removed, err = r.deleteOwn(l.now, func(key []byte) bool { return !l.kept[[sha256.Size]byte(key)] })
	}
	if err != nil {
		return err
	}
	return r.end()
}

func (l *Load) end() {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	l.s.loading = false
	l.err = errors.New("the data load has already finished")
}

// Abort drops what the load has brought. After Commit it does nothing.
func (l *Load) Abort() error {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	if !l.s.loading {
		return nil
	}
	l.s.loading = false
	l.err = errors.New("the data load was aborted")
	if err := dropUnfinished(l.s.inner); err != nil {
		return fmt.Errorf("abort data load: %w", inFile(err))
	}
	return nil
}

// dropUnfinished removes the samples of a load that is not whole, some in each transaction.
func dropUnfinished(d *Dir) error {
	for more := true; more; {
		var load, loading uint64
		err := d.view(func(tx *bbolt.Tx) (err error) {
			if load, err = number(tx, keyLoad); err == nil {
				loading, err = number(tx, keyLoading)
			}
			return err
		})
		if err != nil || loading == 0 {
			return err
		}
		err = d.update("end of load", func(tx *bbolt.Tx) (err error) {
			more, err = dropSome(tx, load)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// dropSome removes at most dropAtOnce samples that do not count, and with the last one the mark of the load.
func dropSome(tx *bbolt.Tx, load uint64) (more bool, err error) {
	samples := tx.Bucket([]byte(bucketSamples))
	var gone [][]byte
	c := samples.Cursor()
	for k, v := c.First(); k != nil && len(gone) < dropAtOnce; k, v = c.Next() {
		if !counts(v, load) {
			gone = append(gone, k)
		}
	}
	for _, k := range gone {
		if err := samples.Delete(k); err != nil {
			return false, err
		}
	}
	if len(gone) == dropAtOnce {
		return true, nil
	}
	return false, tx.Bucket([]byte(bucketMeta)).Delete([]byte(keyLoading))
}
