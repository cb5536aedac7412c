package liveness

import (
	"math"
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

const (
	settleIn     = 3 * time.Second        // startup lasts this long after the start or the latest new peer
	settleAtMost = 15 * time.Second       // but no longer than this
	settling     = 2 * time.Second        // how long ages are ignored after a pause or an outage
	overslept    = 500 * time.Millisecond // a driver that is later than this was paused

	controlDelay = 150 * time.Millisecond // delay between a probe and its control probe
	heardAfter   = controlDelay / 2       // a peer heard this long into a call shows that the network works

	strainAllowed  = 40 * time.Millisecond // lateness of the driver that is tolerated
	strainHalfLife = time.Second           // half-life of the recorded lateness
)

// Health tracks whether this node's observations of its peers can be trusted, or may result from
// its own problems. It follows Lifeguard's local health (arXiv:1707.00788, section IV-A).
//
// Each kind of evidence has one test: [Health.Sees] for heartbeat ages, and [Health.Counts] for failed calls.
type Health struct {
	began        time.Time
	ran          time.Time     // last call of Advance
	came         time.Time     // when the latest new peer was first heard
	outageEnd    time.Time     // end of the latest pause or network outage
	cutOff       bool          // a probe failed, and no peer was heard in the meantime
	heard        time.Time     // latest incoming call or answer
	called       time.Time     // latest incoming call
	strain       time.Duration // recent lateness of the driver
	answers      [2]answer
	pauses       pauses
	overload     overload
	failingSince time.Time // first failed probe since a peer was heard; zero if none
}

// An answer records a successful call.
type answer struct {
	from  pki.ID
	begun time.Time
}

// Starting reports whether the node started so recently that failures may be due to its own startup
// or that of the whole network.
func (h *Health) Starting(now time.Time) bool {
	lastChange := latest(h.began, h.came)
	return now.Before(lastChange.Add(settleIn)) && now.Before(h.began.Add(settleAtMost))
}

// Came records that a new peer has appeared.
func (h *Health) Came(now time.Time) { h.came = now }

// Gathering reports whether the node is starting and a new peer appeared within the given time.
func (h *Health) Gathering(now time.Time, within time.Duration) bool {
	return h.Starting(now) && now.Sub(h.came) < within
}

// Busy reports whether handshakes that are not urgent should be postponed.
func (h *Health) Busy(now time.Time) bool { return h.Starting(now) || h.Strained() }

// Strained reports whether the driver is running late.
func (h *Health) Strained() bool { return h.strain > strainAllowed }

// Strains records how late the driver is. The strain is the largest recent delay, and decays over time. A
// delay long enough to count as a pause is ignored, because a paused process recovers at once.
func (h *Health) Strains(now time.Time, late time.Duration) {
	h.overload.noteTurn(now, late)
	h.strain = time.Duration(float64(h.strain) * math.Exp2(-now.Sub(h.ran).Seconds()/strainHalfLife.Seconds()))
	if !Overslept(late) {
		h.strain = max(h.strain, late)
	}
}

// Sees reports whether heartbeat ages can be trusted. They cannot just after this node was halted,
// because peers on the same machine have suspended their heartbeats too.
func (h *Health) Sees(now time.Time) bool {
	if h.Starting(now) {
		return false
	}
	if h.outageEnd.IsZero() {
		return true
	}
	settled := now.Add(-settling)
	return !h.outageEnd.After(settled) && !h.pauses.excessive(settled)
}

// Counts reports whether a failed call may count as evidence against the peer.
func (h *Health) Counts(now time.Time, c Call) bool {
	if h.Starting(now) || c.Begun.Before(h.outageEnd) {
		return false
	}
	mayBeOwnDelay := c.Slow || h.Strained()
	return c.Refused || !mayBeOwnDelay // no delay causes a refusal
}

// wasConnected reports whether this node's network worked during the failed call c, which it did if
// some peer was heard while the answer was due. An instant failure also counts unless probes keep
// failing with no peer heard. The error may come from a local host that has no network, but then
// the control probe fails too.
func (h *Health) wasConnected(now time.Time, c Call) bool {
	if h.heard.After(c.Begun.Add(heardAfter)) {
		return true
	}
	failedInstantly := now.Sub(c.Begun) < controlDelay
	if c.Probe {
		if h.failingSince.IsZero() {
			h.failingSince = now
		}
		// A probe that timed out in silence shows an outage at once. Instant failures must persist.
		h.cutOff = h.cutOff || !failedInstantly || now.Sub(h.failingSince) >= probeSoon
	}
	return failedInstantly && !h.cutOff
}

// answered records an answer. It keeps the two peers whose answered calls began most recently.
func (h *Health) answered(from pki.ID, begun time.Time) {
	a := &h.answers
	switch {
	case a[0].from == from:
		a[0].begun = latest(a[0].begun, begun)
	case !begun.Before(a[1].begun):
		a[1] = answer{from, begun}
	}
	// Keep the more recent call first.
	if a[1].begun.After(a[0].begun) {
		a[0], a[1] = a[1], a[0]
	}
}

// answeredSince reports whether a peer other than except answered a call that began at or after t.
func (h *Health) answeredSince(t time.Time, except pki.ID) bool {
	return slices.ContainsFunc(h.answers[:], func(a answer) bool {
		return !a.from.IsZero() && a.from != except && !a.begun.Before(t)
	})
}

// Overslept reports whether a delay of the driver is long enough to count as a pause.
func Overslept(late time.Duration) bool { return late > overslept }

// Blames reports whether this node may itself have caused the failure of a call that started at
// begun.
func (h *Health) Blames(begun time.Time) bool { return begun.Before(h.outageEnd) || h.Strained() }
