package store

import (
	"errors"
	"fmt"
	"time"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/signature"
)

// lockPoll is how often Pass checks on a change that holds the lock.
const lockPoll = 10 * time.Millisecond

// maxSyncTime is how long one write may keep the samples locked before the node counts as hung.
const maxSyncTime = time.Minute

// scan is the progress of the incremental check of all samples.
type scan struct {
	load uint64        // the last committed load; a new one restarts the scan
	next []byte        // the key at which to continue; nil at the start
	sum  signature.Sum // of the samples read so far
}

// passResult is the result of the last Pass.
type passResult struct {
	steps uint64
	sum   signature.Sum
}

// Pass does one heartbeat's work on the data and returns the summary of all samples. It reads the
// stored summary and verifies the hashes of the next passSamples samples. At the end of a full
// scan, it compares the recomputed summary with the stored one. It therefore fails at once if the
// data is unreadable, and within one scan if it is corrupt.
//
// While a change holds the samples, Pass returns the previous sum without waiting, provided that
// the change is making progress or has waited for the disk for less than maxSyncTime.
func (s *Samples) Pass() (sum signature.Sum, err error) {
	for !s.mu.TryLock() {
		last := s.last.Load()
		steps := s.steps.Load()
		if last != nil && (last.steps != steps || s.awaitsDisk()) {
			s.last.Store(&passResult{steps, last.sum})
			return last.sum, nil
		}
		time.Sleep(lockPoll)
	}
	defer s.mu.Unlock()
	err = s.locked("scan data", func(d *Dir) error {
		// A full disk must not stop the heartbeats of a node whose samples are readable.
		if err := s.prepare(time.Now()); err != nil && !errors.Is(err, ErrNoRoom) {
			return err
		}
		return d.view(func(tx *bbolt.Tx) error {
			stat, load, err := readState(tx)
			if err != nil {
				return err
			}
			if load != s.scan.load { // a load was committed, so the partial sum is out of date
				s.scan = scan{load: load}
			}
			sum = stat.Sum
			err = s.scan.step(tx, stat)
			s.received.Store(int64(stat.Received))
			index, _, indexErr := readIndex(tx)
			s.hash.Store(index.hash())
			return errors.Join(err, indexErr)
		})
	})
	if err != nil {
		s.last.Store(nil)
		return signature.Sum{}, err
	}
	s.last.Store(&passResult{s.steps.Load(), sum})
	return sum, nil
}

// awaitsDisk reports whether the holder of s.mu is waiting for a write, and has been for less than maxSyncTime.
func (s *Samples) awaitsDisk() bool {
	since := s.syncing.Load()
	return since != nil && time.Since(*since) < maxSyncTime
}

// Received returns how many samples came from peers, as of the last Pass.
func (s *Samples) Received() int { return int(s.received.Load()) }

// Hash returns a hash of the samples and manifests as of the last Pass, or 0 if it is unknown.
func (s *Samples) Hash() uint64 { return s.hash.Load() }

// step verifies the next batch of samples and adds them to the scan's sum. After the last sample, it compares that sum
// with the one in stat, and restarts the scan.
func (p *scan) step(tx *bbolt.Tx, stat Stat) error {
	c := tx.Bucket([]byte(bucketSamples)).Cursor()
	read, size := 0, 0
	k, v := c.First()
	if p.next != nil {
		k, v = c.Seek(p.next)
	}
	for ; k != nil && read < passSamples && size < passBytes; k, v = c.Next() {
		if !committed(v, p.load) {
			read++ // it belongs to a load in progress
			continue
		}
		sample, err := sampleOf(k, v)
		if err != nil {
			return err
		}
		if err := p.sum.Add(sample); err != nil {
			return damaged(bucketSamples, string(k), "%w", err)
		}
		read++
		size += len(v)
	}
	if k != nil {
		p.next = append([]byte(nil), k...) // k is valid only during the transaction
		return nil
	}
	recomputed := p.sum
	*p = scan{load: p.load}
	if !recomputed.SameSamples(stat.Sum) {
		return fmt.Errorf("%w: the %d stored samples do not match the saved summary of %d samples",
			ErrDamaged, recomputed.Count(), stat.Count)
	}
	return nil
}
