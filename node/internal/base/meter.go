package base

import (
	"sync"
	"time"
)

// window is the number of seconds over which a rate is averaged.
const window = 10

// A Meter measures bytes per second. The zero value is ready, and is safe for concurrent use.
type Meter struct {
	mu    sync.Mutex
	bytes [window]int   // a ring with one slot per second
	at    [window]int64 // the Unix second that each slot holds
}

// Add counts bytes that were transferred at the given time.
func (m *Meter) Add(now time.Time, bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	second := now.Unix()
	i := second % window
	if m.at[i] != second {
		m.at[i], m.bytes[i] = second, 0
	}
	m.bytes[i] += bytes
}

// Rate returns the average rate over the ten seconds before now.
func (m *Meter) Rate(now time.Time) uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	sum := 0
	for i, at := range m.at {
		if now.Unix()-at < window {
			sum += m.bytes[i]
		}
	}
	return uint64(sum / window)
}
