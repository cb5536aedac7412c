package core

import (
	"slices"
	"sync"
	"time"
)

// DiskDelayWindow is how long a finished write counts toward the reported disk delay.
const DiskDelayWindow = time.Minute

// writeLatency tracks how long the node's writes take. It is safe for concurrent use.
type writeLatency struct {
	mu      sync.Mutex
	begun   time.Time       // of the write in progress; zero if there is none
	slowest []finishedWrite // in the window; each is later and faster than the one before it
}

type finishedWrite struct {
	at   time.Time
	took time.Duration
}

func (l *writeLatency) begin(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.begun = now
}

func (l *writeLatency) end(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	took := now.Sub(l.begun)
	// An earlier write that was no slower than this one can never be the worst again.
	l.slowest = slices.DeleteFunc(l.slowest, func(w finishedWrite) bool {
		return w.took <= took || now.Sub(w.at) >= DiskDelayWindow
	})
	l.slowest = append(l.slowest, finishedWrite{now, took})
	l.begun = time.Time{}
}

// worst returns the age of the write in progress or the duration of the slowest recent write,
// whichever is longer.
func (l *writeLatency) worst(now time.Time) (d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.begun.IsZero() {
		d = now.Sub(l.begun)
	}
	for _, w := range l.slowest {
		if now.Sub(w.at) < DiskDelayWindow {
			d = max(d, w.took)
		}
	}
	return d
}
