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

// note records a pause that began between ran and due and ended at now, if it may have lasted minPause.
func (h *pauses) note(ran, due, now time.Time) {
	ran = latest(ran, h.to[(h.next+pausesKept-1)%pausesKept])
	if now.Sub(ran) >= minPause {
		h.from[h.next], h.to[h.next] = latest(ran, ran.Add(due.Sub(ran)/2)), now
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
