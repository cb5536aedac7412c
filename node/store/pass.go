package store

import (
	"errors"
	"fmt"
	"time"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/signature"
)

// lookAgain is how soon a Pass sees that a change has ended or goes on.
const lookAgain = 10 * time.Millisecond

// maxSyncTime is how long one write may keep the samples locked before the node counts as hung.
const maxSyncTime = time.Minute

// pass is how far the walk over all samples has come.
type pass struct {
	load uint64        // the walk is over what counted at this load; another begins anew
	next []byte        // key to go on from; nil for the first
	sum  signature.Sum // of what was read
}

// passed is what came of the last Pass.
type passed struct {
	steps uint64
	sum   signature.Sum
}

// Pass does one period's work over the data: it reads what the data come to, and the next passSamples samples, holding each to the hash
// of its values. A walk over all ends with their sum being computed anew and held to the one that is kept. So it fails where the
// data cannot be read, and within one walk where they are not what was loaded. It returns what all data come to.
//
// While a change holds the samples, Pass returns the previous sum without waiting, provided that
// the change is making progress or has waited for the disk for less than maxSyncTime.
func (s *Samples) Pass() (sum signature.Sum, err error) {
	for !s.mu.TryLock() {
		if last, steps := s.last.Load(), s.steps.Load(); last != nil && (last.steps != steps || s.awaitsDisk()) {
			s.last.Store(&passed{steps, last.sum})
			return last.sum, nil
		}
		time.Sleep(lookAgain)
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
			if load != s.pass.load {
				s.pass = pass{load: load}
			}
			sum = stat.Sum
			err = s.pass.step(tx, stat)
			s.received.Store(int64(stat.Received))
			index, _, unreadable := readIndex(tx)
			s.hash.Store(index.hash())
			return errors.Join(err, unreadable)
		})
	})
	if err != nil {
		s.last.Store(nil)
		return signature.Sum{}, err
	}
	s.last.Store(&passed{s.steps.Load(), sum})
	return sum, nil
}

func (s *Samples) awaitsDisk() bool {
	since := s.syncing.Load()
	return since != nil && time.Since(*since) < maxSyncTime
}

// Received is how many of the samples that the last Pass summed came from peers.
func (s *Samples) Received() int { return int(s.received.Load()) }

// Hash returns a hash of the samples and manifests as of the last Pass, or 0 if it is unknown.
func (s *Samples) Hash() uint64 { return s.hash.Load() }

func (p *pass) step(tx *bbolt.Tx, stat Stat) error {
	c, read, size := tx.Bucket([]byte(bucketSamples)).Cursor(), 0, 0
	k, v := c.First()
	if p.next != nil {
		k, v = c.Seek(p.next)
	}
	for ; k != nil && read < passSamples && size < passBytes; k, v = c.Next() {
		if !counts(v, p.load) {
			read++ // of a load under way
			continue
		}
		sample, err := sampleOf(k, v)
		if err != nil {
			return err
		}
		if err := p.sum.Add(sample); err != nil {
			return damaged(bucketSamples, string(k), "%w", err)
		}
		read, size = read+1, size+len(v)
	}
	if k != nil {
		p.next = append([]byte(nil), k...)
		return nil
	}
	done := p.sum
	*p = pass{load: p.load}
	if !done.SameSamples(stat.Sum) {
		return fmt.Errorf("%w: the %d stored samples do not match the saved summary of %d samples",
			ErrDamaged, done.Count(), stat.Count)
	}
	return nil
}
