package liveness

import "time"

const (
	minPause    = 1500 * time.Millisecond // shortest delay that counts as a pause, as by SIGSTOP or the host
	pausesKept  = 4                       // number of pauses remembered
	pauseWindow = 10 * time.Second        // period over which pauses are added up
)

// pauses records when this process recently did not run. A process that is paused repeatedly for a
// few seconds is never down long enough for its peers to notice, and makes progress whenever it
// runs. It is still unhealthy, so it stops reporting progress until it has run for a while. Its
// peers then detect it as stalled.
type pauses struct {
	from, to [pausesKept]time.Time // ring buffer
	next     int
}

// note records a pause that ended at now, if it may have lasted minPause. The pause began between ran,
// when the process last ran, and due, when it should have run next, so the midpoint counts as its start.
func (h *pauses) note(ran, due, now time.Time) {
	previousEnd := h.to[(h.next+pausesKept-1)%pausesKept]
	ran = latest(ran, previousEnd) // pauses must not overlap
	if now.Sub(ran) >= minPause {
		h.from[h.next] = latest(ran, ran.Add(due.Sub(ran)/2))
		h.to[h.next] = now
		h.next = (h.next + 1) % pausesKept
	}
}

// excessive reports whether several pauses took up more than half of the last pauseWindow.
func (h *pauses) excessive(now time.Time) bool {
	var halted time.Duration
	count := 0
	since := now.Add(-pauseWindow)
	for i := range h.to {
		if h.to[i].After(since) {
			count++
			halted += h.to[i].Sub(latest(h.from[i], since))
		}
	}
	return count > 1 && halted > pauseWindow/2
}
