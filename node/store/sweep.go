package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/signature"
)

// A change of many samples does not fit in the memory of one transaction. One small transaction
// therefore decides it, by storing a manifest or a pending commit, and settle carries it out in
// batches. If the process is killed in between, the next use of the file resumes the work.

// Clear deletes the samples that were loaded here, also on peers. With received, it instead drops
// the local copies of other nodes' samples. It returns how many samples it removed.
func (s *Samples) Clear(now time.Time, received bool) (removed int, err error) {
	stat, err := s.Stat()
	if err != nil {
		return 0, err
	}
	if received && stat.Count == 0 {
		return 0, nil
	}
	return s.removing("clear data", now, func() error {
		if received {
			return s.inBatches("clear data", now, bucketReceived,
				func(*sampleTx, []byte, []byte) (bool, error) { return true, nil },
				func(t *sampleTx, k []byte) error { return t.remove(k[8:]) })
		}
		return s.write("clear data", now, func(t *sampleTx) error {
			own, err := t.manifest(t.index.Owner)
			if err != nil {
				return err
			}
			// Even if the file has no samples, peers may have some that were loaded before it was lost.
			return t.signChange(nextVersion(own.Version, now), nil, true)
		})
	})
}

// removing runs a change and returns by how much the number of samples fell.
func (s *Samples) removing(what string, now time.Time, f func() error) (removed int, err error) {
	err = s.change(what, now, func() error {
		if err := s.read(func(t *sampleTx) error { removed = t.stat.Count; return nil }); err != nil {
			return err
		}
		if err := f(); err != nil {
			return err
		}
		if err := s.settleDecided(now); err != nil {
			return err
		}
		return s.read(func(t *sampleTx) error {
			unswept, err := t.countUnswept()
			removed -= t.stat.Count - unswept
			return err
		})
	})
	if err != nil {
		return 0, err
	}
	return removed, nil
}

// batchSize returns how many samples one transaction may add or remove.
func (s *Samples) batchSize(dimension int) int {
	return max(1, min(s.limits.batch, batchBytes/(8+dimension*valueSize)))
}

// inBatches applies a change to the selected keys of a bucket, using as many transactions as needed.
func (s *Samples) inBatches(
	what string, now time.Time, bucket string,
	selected func(t *sampleTx, k, v []byte) (bool, error), apply func(t *sampleTx, k []byte) error,
) error {
	for from := []byte{}; from != nil; {
		err := s.write(what, now, func(t *sampleTx) error {
			defer readAhead(t.Tx)()
			var keys [][]byte
			c, size := t.bucket(bucket).Cursor(), 0
			k, v := c.Seek(from)
			for ; k != nil && len(keys) < s.batchSize(t.stat.Dimension) && size < batchBytes; k, v = c.Next() {
				s.steps.Add(1)
				ok, err := selected(t, k, v)
				if err != nil {
					return err
				}
				if ok {
					keys, size = append(keys, bytes.Clone(k)), size+len(v)
				}
			}
			from = bytes.Clone(k)

			for _, k := range keys {
				if err := apply(t, k); err != nil {
					return err
				}
			}
			return nil
		})
		if err == nil && from != nil {
			err = s.nextBatch()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// settleDecided is settle for a caller that has just decided a change. An interruption is no error, because the change takes
// effect before the samples can be used again.
func (s *Samples) settleDecided(now time.Time) error {
	if err := s.settle(now); err != nil && !errors.Is(err, ErrInterrupted) {
		return fmt.Errorf("the change is recorded but unfinished, and resumes when the disk allows: %w", err)
	}
	return nil
}

// settle finishes an interrupted sweep, and an interrupted load whose commit record was written. It rolls back
// any other load. No load may be in progress.
func (s *Samples) settle(now time.Time) error {
	var sweepPending, loadBegun, loadDecided, relabelsPending bool
	err := s.read(func(t *sampleTx) error {
		meta := t.bucket(bucketMeta)
		sweepPending, loadBegun = t.index.Sweep, meta.Get([]byte(keyLoading)) != nil
		loadDecided = t.indexed && loadBegun && meta.Get([]byte(keyCommit)) != nil
		relabelsPending = loadDecided && t.bucket(bucketRelabels) != nil
		return nil
	})
	if err == nil && relabelsPending {
		err = s.applyRelabels(now)
	}
	if err == nil && sweepPending {
		err = s.sweep(now)
	}
	switch {
	case err != nil || !loadBegun:
		return err
	case !loadDecided:
		return s.rollBack(now)
	}
	for done := false; !done && err == nil; {
		err = s.write("commit load", now, func(t *sampleTx) (err error) { done, err = t.commitLoad(); return err })
		if err == nil && !done {
			err = s.nextBatch()
		}
	}
	return err
}

// sweep deletes the samples that their origin's manifest no longer lists.
func (s *Samples) sweep(now time.Time) error {
	err := s.inBatches("delete samples", now, bucketLabels, (*sampleTx).isDeleted, (*sampleTx).delete)
	if err != nil {
		return err
	}
	return s.write("end of deletion", now, func(t *sampleTx) error { t.index.Sweep = false; return nil })
}

// isDeleted reports whether a record of bucketLabels belongs to a stored sample that a sweep has to delete.
func (t *sampleTx) isDeleted(key, value []byte) (bool, error) {
	l, _ := parseLabel(value)
	live, err := t.isLive(l)
	return !live && t.holds(key), err
}

// countUnswept returns how many samples an interrupted sweep has yet to delete.
func (t *sampleTx) countUnswept() (count int, err error) {
	if !t.index.Sweep {
		return 0, nil
	}
	err = t.bucket(bucketLabels).ForEach(func(key, value []byte) error {
		t.s.steps.Add(1)
		deleted, err := t.isDeleted(key, value)
		if deleted {
			count++
		}
		return err
	})
	return count, err
}

// rollBack removes the samples of a load that was not committed.
func (s *Samples) rollBack(now time.Time) error {
	err := s.inBatches("end of load", now, bucketSamples,
		func(t *sampleTx, _, v []byte) (bool, error) { return !committed(v, t.load), nil },
		func(t *sampleTx, k []byte) error {
			if err := t.bucket(bucketLabels).Delete(k); err != nil {
				return err
			}
			return t.bucket(bucketSamples).Delete(k)
		})
	if err != nil {
		return err
	}
	return s.write("end of load", now, (*sampleTx).endLoad)
}

// commitLoad drops one batch of received samples that are in the way of a pending load. Once none
// is left, it makes the load's samples count and reports that it is done.
func (t *sampleTx) commitLoad() (done bool, err error) {
	b, err := get(t.Tx, bucketMeta, keyCommit)
	if err != nil {
		return false, err
	}
	// The record holds the hash of the load's samples (8 bytes), followed by their summary.
	staged, err := signature.ParseSum(b[min(8, len(b)):])
	if err != nil {
		return false, damaged(bucketMeta, keyCommit, "%w", err)
	}

	// After a crash, the process that finishes the load may not know the capacity. Earlier releases record no count.
	finalCount, err := number(t.Tx, keyFinalCount)
	if err != nil {
		return false, err
	}
	excess := t.stat.Count + int(staged.Count()) - int(cmp.Or(finalCount, MaxSamples)) //nolint:gosec // at most maxStored
	witnesses := minWitnesses
	// If the dimension changes, all stored samples are in the way.
	if staged.Count() > 0 && staged.Dimension() != t.stat.Dimension {
		excess = t.stat.Count
		witnesses = 0
		if excess > t.stat.Received {
			return false, fmt.Errorf("%w: samples of another dimension are in the way of the pending load", ErrDamaged)
		}
	}
	// After a crash, the witnesses are unknown. The store then stays above its capacity until Trim has found new ones.
	if excess > 0 {
		t.overflowed = true
		dropped, err := t.evict(min(excess, t.s.batchSize(t.stat.Dimension)), witnesses)
		if err != nil || dropped > 0 {
			return false, err
		}
	}

	t.index.SampleHash ^= binary.BigEndian.Uint64(b)
	if err := t.stat.Sum.Merge(staged); err != nil {
		return false, err
	}
	t.recount()
	if err := t.s.scan.sum.Merge(t.s.scan.staged); err != nil {
		return false, err
	}

	if err := t.setNumber(keyLoad, t.load+1); err != nil {
		return false, err
	}
	return true, t.endLoad()
}

// endLoad deletes the records of a load that has begun or was decided.
func (t *sampleTx) endLoad() error {
	t.s.scan.staged = signature.Sum{}
	if err := t.dropRelabels(); err != nil {
		return err
	}
	return deleteKeys(t.bucket(bucketMeta), []byte(keyCommit), []byte(keyFinalCount), []byte(keyLoading))
}
