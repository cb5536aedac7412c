package sim

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/latency"
)

// A flight is a call in progress.
type flight struct {
	from, to *node
	life     int // from.life at the time of the call
	send     gossip.Send
	answer   gossip.Message
	deadline int64
	ended    bool
}

// travel returns a random one-way delay. Jitter is exponential: most messages are slightly late,
// and a few are very late.
func (w *world) travel(from, to *node) int64 {
	half := float64(w.plan.RTT[from.region][to.region]) / 2
	return int64(half * (1 + w.plan.Jitter*w.r.ExpFloat64()))
}

// partitioned reports whether the network drops everything between two nodes.
func (w *world) partitioned(a, b *node) bool { return a.side != b.side || a.cut || b.cut }

// lost decides at random whether a message is dropped.
func (w *world) lost(a, b *node) bool {
	if w.partitioned(a, b) {
		return true
	}
	deliveryRate := (1 - w.loss) * (1 - a.loss) * (1 - b.loss)
	// Without any loss, no random number is drawn.
	return deliveryRate < 1 && w.r.Float64() >= deliveryRate
}

// send starts a call. A blocked node holds the request until it is unblocked.
func (n *node) send(s gossip.Send) {
	w := n.w
	w.checks.message(n, s.Request)
	f := &flight{from: n, to: w.byID[s.To], life: n.life, send: s, deadline: w.now + int64(s.Timeout)}
	if n.blocked {
		n.held = append(n.held, f)
		f.scheduleOutcome(f.deadline, timeout)
		return
	}
	f.transmit()
}

// transmit puts the request on the network. Without an open connection, the TCP and TLS handshakes
// add two round trips.
func (f *flight) transmit() {
	n := f.from
	s := f.send
	w := f.from.w
	f.count(s.Request)
	switch {
	case f.to == nil, len(s.Addresses) == 0:
		f.scheduleOutcome(w.now+int64(time.Millisecond), refused)
	case w.lost(n, f.to), f.to.closed && !f.to.rejects:
		f.scheduleOutcome(f.deadline, timeout)
	case f.to.closed:
		f.scheduleOutcome(w.now+w.travel(n, f.to)+w.travel(f.to, n), refused)
	default:
		legs := int64(1)
		if !n.machine.Connected(s.To) {
			legs = 5 // two round trips for the handshakes, and one way for the request
		}
		w.queue.put(event{at: w.now + legs*w.travel(n, f.to), kind: request, call: f})
	}
}

// count adds the call's request or response to the traffic of the current phase.
func (f *flight) count(m gossip.Message) {
	w := f.from.w
	p := w.currentPhase()
	before := p.bytes
	p.sent(m)
	if w.observeTraffic != nil {
		w.observeTraffic(f, p.bytes-before)
	}
}

// scheduleOutcome schedules the result k of the call at the given time, or a timeout if that time is
// past the deadline. It never schedules in the past, although a stopped node may process a request
// after its deadline.
func (f *flight) scheduleOutcome(at int64, k kind) {
	if at > f.deadline {
		at, k = max(f.deadline, f.from.w.now), timeout
	}
	f.from.w.queue.put(event{at: at, kind: k, call: f})
}

// arrive delivers the request. A stopped peer answers when it resumes, unless the call has timed
// out.
func (f *flight) arrive() {
	w, to := f.from.w, f.to
	switch {
	case to.machine == nil:
		f.scheduleOutcome(w.now+w.travel(to, f.from), refused)
		return
	case w.now >= f.deadline:
		f.scheduleOutcome(w.now, timeout)
		return
	case to.stopped, to.blocked:
		to.keep(event{kind: request, call: f})
		f.scheduleOutcome(f.deadline, timeout)
		return
	}

	req := f.send.Request
	if r, ok := req.(gossip.JoinRequest); ok {
		r.Observed = f.from.host
		req = r
	}
	if ping, ok := req.(gossip.PingRequest); ok {
		f.scheduleOutcome(w.now+w.answerPing(f, ping.Count), answer)
		return
	}

	w.currentPhase().turns++
	f.answer = to.machine.Receive(to.clock(), f.from.id, req)
	to.flush()
	w.checks.message(to, f.answer)
	f.count(f.answer)

	if w.lost(to, f.from) {
		f.scheduleOutcome(f.deadline, timeout)
		return
	}
	f.scheduleOutcome(w.now+w.travel(to, f.from), answer)
}

// answerPing answers an RTT probe of count calls as a driver would. If there are enough samples, it
// also reports them to the probed node. It returns the time from the arrival of the first call to the
// last response.
func (w *world) answerPing(f *flight, count int) (took int64) {
	var resp gossip.PingResponse
	for range count {
		rtt := w.travel(f.from, f.to) + w.travel(f.to, f.from)
		resp.RTTs = append(resp.RTTs, time.Duration(rtt))
		took += rtt
	}
	if len(resp.RTTs) >= latency.Enough {
		f.to.machine.Timed(f.to.clock(), f.from.id, resp.RTTs[:latency.Enough])
		f.to.flush()
	}
	f.answer = resp
	f.count(resp)
	return took
}

// end reports the outcome to the caller, once. A stopped caller gets it when it resumes, and an
// answer that has waited past the deadline counts as a timeout.
func (f *flight) end(k kind) {
	n := f.from
	switch {
	case f.ended || n.machine == nil || n.life != f.life:
		return
	case n.stopped:
		n.keep(event{kind: k, call: f})
		return
	case n.blocked && k != timeout:
		// A blocked caller's timers keep running, so the call times out unless it is unblocked first.
		n.keep(event{kind: k, call: f})
		n.w.queue.put(event{at: max(f.deadline, n.w.now), kind: timeout, call: f})
		return
	}

	f.ended = true
	n.w.currentPhase().turns++
	if k == answer && n.w.now <= f.deadline {
		n.do(func(now time.Time) { n.machine.Reply(now, f.send.Call, f.answer) })
		if req, ok := f.send.Request.(gossip.ExchangeRequest); ok {
			// The exchange is over, so later ones may reuse its buffers.
			n.w.spare.Take(req, f.answer.(gossip.ExchangeResponse))
			f.send.Request, f.answer = nil, nil
		}
		return
	}

	failure := gossip.Unanswered
	if k == refused {
		failure = gossip.Absent
	}
	n.do(func(now time.Time) { n.machine.Fail(now, f.send.Call, failure) })
}
