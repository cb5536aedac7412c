package gossip

import (
	"time"

	"github.com/g2g-net/g2g/pki"
)

const (
	slowAnswer          = ProbeTimeout / 2 // beyond twice the peer's RTT
	overloadPushSpacing = 2 * time.Second  // replaces pushSpacing, so that each push carries more updates
	overloadDialSpacing = 10 * time.Second // between the maintenance rounds that may open connections
)

// Overloaded reports whether this node or most of its peers have been slow for some time. The node then
// makes fewer calls and waits longer for them, so that its reaction to timeouts does not sustain the load.
func (m *Machine) Overloaded() bool { return m.detector.Overloaded() }

// busy reports whether handshakes that are not urgent should be postponed.
func (m *Machine) busy(now time.Time) bool { return m.detector.Busy(now) || m.Overloaded() }

// noteAnswer reports to the failure detector whether a call that needs one round trip and little work was slow. Its
// duration is also an upper bound on the peer's RTT.
func (m *Machine) noteAnswer(now time.Time, c *call) {
	switch c.req.(type) {
	case ExchangeRequest, ProbeRequest, HintRequest, PushRequest:
		m.latencies.Called(now, c.to, now.Sub(c.begun))
		if !m.detector.Suspects(c.to) { // a suspect gets many probes, and its delays are probably its own
			m.detector.Timed(now, m.slow(now, c.to, now.Sub(c.begun)))
		}
	}
}

// slow reports whether an answer took much longer than the peer's RTT, if that is known.
func (m *Machine) slow(now time.Time, id pki.ID, took time.Duration) bool {
	e := m.view.Get(id)
	if e == nil || took <= slowAnswer {
		return false
	}
	rtt := m.latencies.Estimate(now, e)
	return rtt.N > 0 && took > slowAnswer+2*rtt.RTT
}

// extendTimeouts gives the calls of an overloaded or quiet node time to finish. A call that times out has cost
// both ends its work, and is followed by a probe and a new connection.
func (m *Machine) extendTimeouts() {
	for i := range m.effects.Sends {
		if s := &m.effects.Sends[i]; m.Overloaded() {
			s.Timeout = busyTimeout
		} else if m.quiet() || m.quietPeer(s.To) {
			s.Timeout = max(s.Timeout, quietTimeout)
		}
	}
}

// nextPush returns the earliest time for the next push.
func (m *Machine) nextPush(now time.Time) time.Time {
	spacing := pushSpacing
	if m.Overloaded() {
		spacing = overloadPushSpacing
	}
	return latest(now.Add(pushDelay), m.outbox.last.Add(spacing))
}

// mayDial reports whether this maintenance round may open connections, and if so records its time.
func (m *Machine) mayDial(now time.Time) bool {
	if m.Overloaded() && len(m.active.ids) >= fewActive && now.Sub(m.dialRound) < overloadDialSpacing {
		return false
	}
	m.dialRound = now
	return true
}
