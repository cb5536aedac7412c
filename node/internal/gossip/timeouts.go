package gossip

import (
	"cmp"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// This file decides how long a call waits for its response. As in TCP (RFC 6298), each peer has one
// timeout, which follows the measured round trips and backs off while there is no valid measurement.
//
// Unlike in TCP, a failure does not double the timeout, because that would delay the second failure that a verdict
// needs. Calls to an unreachable peer fail even while it runs, so detecting its death would take two of the longest
// timeouts. A probe therefore fails on time, but stays open in case the answer still comes. Only an answer, or data
// that keeps moving, raises the timeout.

const (
	// ProbeTimeout is how long to wait for a response, beyond twice the slowest recent round trip.
	ProbeTimeout     = 500 * time.Millisecond
	unknownRoundTrip = 250 * time.Millisecond // of a peer that has not answered yet
	slowDecay        = 0.7                    // applied to the slowest round trip at each response
)

// roundTrips holds what the timeout of one peer is computed from.
type roundTrips struct {
	slowest  time.Duration // of the recent ones on an open connection; 0 before the first
	atLeast  time.Duration // what a call that timed out would have needed; 0 after the next response or failure
	queued   bool          // since such a call, the round trips have needed more than CallTimeout allows for
	answered time.Time     // when the latest call that got its response in time began
}

// slowPath reports whether calls have outlasted their timeouts although the peer was running. A single slow
// response in time does not count, because it may include a handshake.
func (r *roundTrips) slowPath() bool { return r.atLeast > 0 || r.queued }

// measure records a round trip.
func (r *roundTrips) measure(took time.Duration) {
	if r.queued && took < r.slowest/4 {
		r.slowest = took // the queue has drained, and some peers are called too rarely for the decay
	}
	r.slowest = max(took, time.Duration(slowDecay*float64(r.slowest)))
	r.queued = r.slowPath() && ProbeTimeout+2*r.slowest > CallTimeout
}

// needsFresh reports whether the peer's connection may be dead; see [Send.Fresh].
func (s *peerState) needsFresh() bool {
	return s.failures > 0 || s.roundTrips.atLeast >= patience.MaxResponseTime
}

// responseTimeout returns how long to wait for a peer's response.
func (m *Machine) responseTimeout(id pki.ID) time.Duration {
	r := m.peerState(id).roundTrips
	timeout := ProbeTimeout + 2*max(cmp.Or(r.slowest, unknownRoundTrip), r.atLeast)
	if len(m.Relays(id)) > 0 {
		timeout += relayExtraTime
	}
	if r.slowPath() {
		return min(timeout, patience.MaxResponseTime)
	}
	return min(timeout, CallTimeout)
}

// connectTime returns how long a probe needs if it has to connect first, which takes three round trips
// in all. With less time, every probe of a distant peer would fail and make the next one connect again.
func (m *Machine) connectTime(now time.Time, e *view.Entry) time.Duration {
	rtt := m.latencies.Estimate(now, e).RTT
	if rtt == 0 { // assume the upper quartile of the distinct RTTs, which a few distant peers do not raise
		rtts := lists.Map(m.view.Entries(), func(o *view.Entry) time.Duration { return m.latencies.Estimate(now, o).RTT })
		rtts = slices.Compact(slices.Sorted(slices.Values(append(rtts, 0))))
		rtt = rtts[len(rtts)*3/4]
	}
	return min(rtt*7/2, CallTimeout) // with half a round trip to spare
}

// recordRoundTrip records a call's round-trip time. It skips one that may include a handshake, unless the path is
// known to be slow: the timeout must then follow the path even if it is too long for a while.
func (m *Machine) recordRoundTrip(now time.Time, c *call) {
	connected := m.Connected(c.to)
	if c.to == m.ring.successor {
		m.ring.answered = true
		m.ring.control = time.Time{}
	}
	state := m.peerState(c.to)
	r := &state.roundTrips
	r.answered = latest(r.answered, c.begun)
	if _, join := c.req.(JoinRequest); join {
		return
	}
	clean := connected && state.failures == 0
	if clean {
		m.noteAnswer(now, c)
	}
	if clean || r.slowPath() {
		r.measure(now.Sub(c.begun))
	}
	r.atLeast = 0
}

// timeoutWasTooShort reports whether a call timed out only because the path has become slower, and gives the next calls
// more time. Such a call is no evidence against the peer. Moving data alone does not excuse the longest
// timeout, because a hung node can still move data.
func (m *Machine) timeoutWasTooShort(now time.Time, c *call, how Failure) bool {
	r := &m.peerState(c.to).roundTrips
	waited := now.Sub(c.begun)
	e := m.view.Get(c.to)
	progresses := e != nil && e.Born().After(c.begun)
	switch {
	case how == Congested && (waited < patience.MaxResponseTime || progresses):
		r.atLeast = max(r.atLeast, waited)
		return true
	case how == Unanswered && waited >= ProbeTimeout && waited < r.atLeast:
		return true // the call had less time than a later result has shown to be necessary
	}
	r.atLeast = 0
	return false
}

// ReplyLate records that a peer has answered a call that began at the given time and had already failed
// for lack of time. The peer is probed again at once, because the delay may have been a single stall.
func (m *Machine) ReplyLate(now time.Time, id pki.ID, begun time.Time) {
	m.tick(now)
	e := m.view.Get(id)
	if e == nil || m.left {
		return
	}
	state := m.peerState(id)
	state.backlog = backlog{}
	r := &state.roundTrips
	if r.answered.After(begun) {
		return // a later call has shown what the path is like now
	}
	first := r.atLeast == 0
	r.atLeast = max(r.atLeast, now.Sub(begun))
	m.detector.SignOfLife(now, e, false)
	if first {
		m.sendProbe(now, e)
	}
}
