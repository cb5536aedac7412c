package balance

import "time"

const (
	// An ejected provider gets no calls for firstPause. The pause doubles with each failed probe.
	firstPause = time.Second
	maxPause   = 30 * time.Second

	// downPause limits the pause of a provider whose TCP backend is down. Its route may depend on these probes to find the
	// recovery, and they fail no client.
	downPause = 2 * time.Second

	// maxSilent is how many calls in a row must time out without a response before a provider is ejected.
	maxSilent = 3
)

// A breaker is the circuit breaker of one provider. A provider that does not take calls is ejected:
// it gets only one probe call after each pause, and is restored by its first response.
type breaker struct {
	pause   time.Duration // zero unless the provider is ejected
	next    time.Time     // when the next probe is allowed
	silent  int           // consecutive calls that got no answer
	tripped time.Time     // when timeouts or UNAVAILABLE last called for an ejection
	down    bool          // the ejection is because of the provider's TCP backend
}

func (b *breaker) ejected() bool { return b.pause > 0 }

// backendDown reports whether the provider is ejected because its TCP backend is down.
func (b *breaker) backendDown() bool { return b.ejected() && b.down }

// Ejected reports whether the provider gets only probes.
func (v *Provider) Ejected() bool { return v.breaker.ejected() }

// Restore ends an ejection before the probe has ended. It is called for the first response, because a probe can be a
// stream that lasts for hours.
func (v *Provider) Restore() { v.breaker.silent, v.breaker.pause = 0, 0 }

// noteBackend ejects a provider when it reports that its backend is down, and restores it when it reports the recovery. A
// caller that has just started therefore knows as much as one whose calls were refused.
func (v *Provider) noteBackend(now time.Time) {
	switch {
	case v.BackendDown && !v.wasDown && !v.breaker.ejected():
		v.breaker = breaker{pause: firstPause, next: now, down: true}
	case v.wasDown && !v.BackendDown:
		v.forgetFailures()
	}
	v.wasDown = v.BackendDown
}

// paused reports whether the provider is ejected and not due for a probe.
func (b *breaker) paused(now time.Time) bool { return b.ejected() && now.Before(b.next) }

// begin records the start of a call. If the call is a probe, begin starts a pause of twice the length at once, so that
// no second probe follows while the result is unknown.
func (b *breaker) begin(now time.Time) {
	if b.ejected() && !b.paused(now) {
		b.pause = min(2*b.pause, maxPause)
		b.next = now.Add(b.pause)
	}
}

// finish records the outcome of a call, and reports whether it ejected or restored the provider. If timeouts or
// UNAVAILABLE call for another ejection within maxPause, the requests may be at fault. The provider is then left to
// the comparison of failure rates, unless alwaysEject is set.
func (b *breaker) finish(now time.Time, o Outcome, alwaysEject bool) (changed bool) {
	wasEjected := b.ejected()
	eject := false
	switch o {
	case Unsent, Canceled: // these say nothing about the provider
	case Refused, BackendDown:
		eject = true
		b.down = o == BackendDown
	case TimedOut, Unavailable:
		b.silent++
		b.down = false
		if o == Unavailable || b.silent >= maxSilent {
			eject = alwaysEject || now.Sub(b.tripped) > maxPause
			b.tripped = now
		}
	case Succeeded, Streamed, Answered, Unanswered, Failed:
		b.silent, b.pause = 0, 0
	}
	if eject && !wasEjected {
		b.pause, b.next = firstPause, now.Add(firstPause)
	}
	if o == BackendDown && wasEjected {
		b.pause = min(b.pause, downPause)
		b.next = earliest(b.next, now.Add(downPause))
	}
	return wasEjected != b.ejected()
}
