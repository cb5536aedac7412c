package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// changeResult is what the caller of a change learns.
type changeResult struct{ added, removed, count int }

// A change that is interrupted after any batch reports what it would have reported otherwise, and has the same effect once the
// samples are opened again. No one sees them in between.
func TestInterruptedChangeTakesEffect(t *testing.T) {
	origin := storeWithSamples(t, 1, 40)
	changes := map[string]func(*Samples) (changeResult, error){
		"clear": func(s *Samples) (changeResult, error) {
			removed, err := s.Clear(sampleTime.Add(time.Hour), false)
			return changeResult{removed: removed}, err
		},
		"purge": func(s *Samples) (changeResult, error) {
			removed, err := s.Purge(sampleTime.Add(time.Hour), idOf(origin))
			return changeResult{removed: removed}, err
		},
		"replace": func(s *Samples) (changeResult, error) {
			l := testutil.Must(s.Begin(sampleTime.Add(time.Hour), LoadOptions{Replace: true}))
			for _, sample := range append(randomSamples(3, 7), randomSamples(1, 9)...) { // it also claims received samples
				testutil.NoError(t, l.Add(sample))
			}
			stat, err := l.Commit()
			return changeResult{l.Added, l.Removed, stat.Count}, err
		},
	}
	populated := func() *Samples {
		s := storeWithSamples(t, 2, 30)
		pull(t, s, origin)
		s.limits.batch = 4
		return s
	}

	for name, change := range changes {
		control := populated()
		want := testutil.Must(change(control))
		interruptions := 0
		for seed := range uint64(6) {
			s := populated()
			stepsLeft := rand.New(rand.NewPCG(seed, 0)).IntN(12)
			undo := InjectFaults(s.dir.path, func(_, _ string) error {
				if stepsLeft--; stepsLeft < 0 {
					s.interrupted.Store(true)
				}
				return nil
			})
			got, err := change(s)
			undo()
			scene := fmt.Sprintf("%s, seed %d", name, seed)
			if err != nil || got != want {
				t.Errorf("%s: got %+v and %v, want %+v", scene, got, err, want)
			}

			if early, err := s.Stat(); errors.Is(err, ErrInterrupted) {
				interruptions++
			} else if !early.Sum.SameSamples(stat(t, control).Sum) {
				t.Errorf("%s: got %d samples and %v before the change has ended", scene, early.Count, err)
			}
			s = reopen(t, s)
			if got, want := stat(t, s), stat(t, control); !got.Sum.SameSamples(want.Sum) || got.Received != want.Received {
				t.Errorf("%s: got %d samples with %d received, want %d with %d", scene, got.Count, got.Received, want.Count, want.Received)
			}
			testutil.NoError(t, scanSamples(s))
		}
		if interruptions == 0 {
			t.Errorf("%s: got no interruption, want some", name)
		}
	}
}

// Dropping the received samples is not atomic, so an interruption must be an error.
func TestInterruptedDropFails(t *testing.T) {
	s := emptyStore(t)
	pull(t, s, storeWithSamples(t, 1, 40))
	s.limits.batch = 4
	s.Interrupt()
	if _, err := s.Clear(sampleTime, true); !errors.Is(err, ErrInterrupted) {
		t.Errorf("got %v, want ErrInterrupted", err)
	}
}

// The node's heartbeats depend on Pass, so it must not wait for a deletion that an earlier process has left.
func TestPassDoesNotWaitForAResumedChange(t *testing.T) {
	s := storeWithSamples(t, 1, 40)
	s.limits.batch = 4
	s.Interrupt()
	testutil.Must(s.Clear(sampleTime.Add(time.Hour), false))
	s = reopen(t, s)

	// The hook keeps the deletion from ending until Pass has returned.
	var passed atomic.Bool
	progress := time.NewTicker(time.Millisecond)
	defer progress.Stop()
	defer InjectFaults(s.dir.path, func(_, _ string) error {
		for deadline := time.Now().Add(time.Minute); !passed.Load() && time.Now().Before(deadline); <-progress.C {
			s.steps.Add(1)
		}
		return nil
	})()

	sum, err := s.Pass()
	passed.Store(true)
	if err != nil || sum.Count() != 36 {
		t.Errorf("got the sum of %d samples and %v, want that of the 36 which the first batch has left", sum.Count(), err)
	}
	expectSampleCount(t, 0, s)
}
