package store

import (
	"errors"
	"time"

	"github.com/g2g-net/g2g/node/internal/signature"
)

// lockPoll is how often Pass checks on a change that holds the lock.
const lockPoll = 10 * time.Millisecond

// maxSyncTime is how long one write may keep the samples locked before the node counts as hung. The node cannot serve
// its samples in that time.
const maxSyncTime = time.Minute

// passResult is the result of the last Pass.
type passResult struct {
	steps uint64
	sum   signature.Sum
}

// Pass does one heartbeat's work on the data and returns the summary of all samples. It reads the
// stored summary and verifies the hashes of the next passSamples samples. At the end of a full
// scan, it compares the recomputed summary with the stored one. It therefore fails at once if the
// data is unreadable, and within one scan if it is corrupt. It also corrects a wrong mean.
// If the store holds only a part of the network's samples, the mean and the histogram are those of its share.
//
// While a change holds the samples, Pass returns the previous sum without waiting, provided that
// the change is making progress or has waited for the disk for less than maxSyncTime.
func (s *Samples) Pass() (sum signature.Sum, err error) {
	if previous, busy := s.lockForPass(); busy {
		return previous, nil
	}
	defer s.mu.Unlock()

	err = s.locked("scan data", func(*Dir) error {
		// A full disk must not stop the heartbeats of a node whose samples are readable.
		if err := s.prepare(time.Now()); err != nil && !errors.Is(err, ErrNoRoom) {
			return err
		}
		return s.read(func(t *sampleTx) (err error) {
			s.received.Store(int64(t.stat.Received))
			t.publishUsage()
			t.publishHashes()
			if sum, err = t.verifyNext(); err == nil {
				sum, err = t.published(sum)
			}
			return err
		})
	})
	if err != nil {
		s.last.Store(nil)
		s.suspect.Store(true)
		return signature.Sum{}, err
	}

	s.last.Store(&passResult{s.steps.Load(), sum})
	return sum, nil
}

// lockForPass locks s.mu, unless a change holds it and is making progress. It then returns the previous sum instead.
func (s *Samples) lockForPass() (previous signature.Sum, busy bool) {
	var resumed <-chan struct{}
	for {
		if s.mu.TryLock() {
			if s.resumed {
				return signature.Sum{}, false
			}
			s.resumed = true
			if s.inner != nil { // changes since the opening have outdated the sum of that time
				s.primePass()
			}
			resumed = s.resume()
		}

		select {
		case <-resumed: // as it nearly always is at once
			resumed = nil
			continue
		case <-time.After(lockPoll):
		}

		last := s.last.Load()
		steps := s.steps.Load()
		if last != nil && (last.steps != steps || s.awaitsDisk()) {
			s.last.Store(&passResult{steps, last.sum})
			return last.sum, true
		}
	}
}

// primePass gives Pass the stored sum to return while a database that has just been opened resumes a change. The caller
// holds s.mu.
func (s *Samples) primePass() {
	_ = s.read(func(t *sampleTx) error { // settle meets the same error
		s.last.Store(&passResult{s.steps.Load(), t.stat.Sum})
		return nil
	})
}

// awaitsDisk reports whether the holder of s.mu is waiting for a write, and has been for less than maxSyncTime.
func (s *Samples) awaitsDisk() bool {
	since := s.syncing.Load()
	return since != nil && time.Since(*since) < maxSyncTime
}

// Received returns how many samples came from peers, as of the last Pass.
func (s *Samples) Received() int { return int(s.received.Load()) }

// Hash returns a hash of the samples and manifests as of the last Pass or change, or 0 if it is unknown.
// After a Pass has failed, it is 0 until a scan has ended without an error. It is also 0 from the end of a scan
// that finds the file deleted or moved.
func (s *Samples) Hash() uint64 { return s.trusted(s.hash.Load()) }

// trusted returns a stored hash, or 0 if the samples that it describes may be missing or unreadable.
func (s *Samples) trusted(hash uint64) uint64 {
	if s.suspect.Load() {
		return 0
	}
	return hash
}
