package balance

import (
	"time"

	"github.com/g2g-net/g2g/pki"
)

// A Call is one attempt at a gRPC call, a stream or a tunnel.
type Call struct {
	Method  string
	Refused []pki.ID  // providers to use only if no other is left
	Only    pki.ID    // unless it is zero, no other provider may get the call
	Standby bool      // an unhealthy provider may get the call if no healthy one takes it
	Urgent  bool      // its deadline leaves no time to hold it
	Waiting time.Time // when Pick first made the call wait; zero if it has not

	skipDraining bool // see Policy.Pick

	method   *method
	provider *Provider
	began    time.Time
	others   int       // calls that the provider already had
	ahead    int       // those of the same method
	bypassed *Provider // the nearer provider that the call would normally have gone to
}

// Began returns when the call got its provider.
func (c *Call) Began() time.Time { return c.began }

// An Outcome is how a call ended.
type Outcome int

// The outcomes. Those from TimedOut on are failures.
const (
	Unsent      Outcome = iota // it never left this node
	Succeeded                  // one request got one response
	Streamed                   // a stream or tunnel worked
	Answered                   // the request was at fault, as with NOT_FOUND
	Canceled                   // the caller gave up
	Unanswered                 // a tunnel's client sent data and closed first, and got no reply
	TimedOut                   // the deadline passed without a response
	Failed                     // the provider may be at fault, as with INTERNAL
	Unavailable                // the backend returned UNAVAILABLE
	Refused                    // the provider did not pass the call on, or its connection broke
	BackendDown                // the provider refused a tunnel because it cannot connect to its backend
)

// begin assigns a call to a provider.
func (p *Policy) begin(now time.Time, c *Call, v *Provider) {
	c.others = v.running
	p.calls++
	p.running++
	v.running++
	v.turn = p.calls
	p.lastCall = now
	v.breaker.begin(now)
	v.slowStart.begin(now)
	v.countCall(c.method)
	c.provider = v
	c.began = now
	c.ahead = v.lane(c.method).begin(now)
	p.noteOverflow(now, c)
}

// countCall adds a new call to the provider's failure rate for the method, and to its figures for reports.
func (v *Provider) countCall(m *method) {
	callsPerSecond := v.usage.recent.calls / usageMemory.Seconds()
	v.lane(m).failures.begin(v.running, callsPerSecond)
	v.usage.begin()
}

// Finish records the end of a call that Pick has assigned. It reports whether waiting calls should pick again.
func (p *Policy) Finish(now time.Time, c *Call, o Outcome) (changed bool) {
	v, m := c.provider, c.method
	l := v.lane(m)
	took := now.Sub(c.began)
	wasTimed := m.timed() // classify and observe can change that

	p.running--
	v.running--
	l.running--
	l.unanswered = 0
	m.classify(o)
	p.noteOutcome(now, c, o)

	completed := o == Succeeded && !m.streams() && m != &p.untimed
	// A call that was cut short shows only that the response would have taken longer. Its duration is used only if it
	// exceeds the estimate, or if the call timed out and there is no estimate yet.
	cutShort := o == Canceled || o == TimedOut
	exceedsEstimate := cutShort && l.recent.weight > 0 && logOf(took) > l.recent.mean
	onlySample := o == TimedOut && l.recent.weight == 0
	overdue := wasTimed && (exceedsEstimate || onlySample)
	if completed || overdue {
		v.usage.observe(took)
		l.observe(now, took, c.ahead)
		c.correctBaseline(took)
	}
	c.advanceSlowStart(o, took, completed || overdue)

	if o == TimedOut && !p.Ordered && m.alsoTimesOutElsewhere(now, v) {
		o = Failed // the method may be a long poll, so the timeout must not eject the provider
	}
	// An ordered policy does not compare failure rates, so it relies on ejections alone.
	ejectionChanged := v.breaker.finish(now, o, p.Ordered)
	return ejectionChanged || wasTimed != m.timed()
}

// Observe records the start or the end of a call within a whole gRPC connection to v. The method is
// that of the connection's tunnel.
func (p *Policy) Observe(now time.Time, v *Provider, method string, begins, failed bool) {
	c := &Call{provider: v, method: p.method(method)}
	p.review(now, c.method)
	if begins {
		c.method.calls++
		p.lastCall = now
		v.countCall(c.method)
	}
	if failed {
		p.noteOutcome(now, c, Failed)
	} else if !begins {
		p.noteOutcome(now, c, Succeeded)
	}
}
