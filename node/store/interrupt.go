package store

import (
	"fmt"
	"time"

	"github.com/g2g-net/g2g/proto/reason"
)

// A change of many samples can take a minute. A node that stops or restarts does not wait for it, and one that starts does
// not withhold its heartbeats while it resumes it.

// ErrInterrupted means that [Samples.Interrupt] has ended a change, because the node stops.
var ErrInterrupted = fmt.Errorf("interrupted: %w", reason.Stopped)

// Interrupt ends a change of many samples after its current batch, and returns once it has ended. Later changes end after
// their first batch. If one ends early, every use of the samples fails with ErrInterrupted until they are opened again.
//
// That resumes a change that was decided, so such a load or deletion still reports success.
func (s *Samples) Interrupt() {
	s.interrupted.Store(true)
	s.mu.Lock()
	s.mu.Unlock() //nolint:gocritic,staticcheck // the lock only waits for the change
}

// nextBatch returns ErrInterrupted if a change must end although it has further batches. The caller holds s.mu.
func (s *Samples) nextBatch() error {
	if s.interrupted.Load() {
		s.unfinished = true
		return ErrInterrupted
	}
	return nil
}

// resume opens the samples in the background, which finishes the change of an earlier process, and closes the returned
// channel afterward. The caller holds s.mu, which resume releases.
func (s *Samples) resume() <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer s.mu.Unlock()
		_ = s.locked("open samples", func(*Dir) error { return s.prepare(time.Now()) }) // the next use meets the error again
	}()
	return done
}
