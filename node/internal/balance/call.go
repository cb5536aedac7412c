package balance

import (
	"time"

	"github.com/g2g-net/g2g/pki"
)

// A Call is one attempt at a gRPC call, a stream or a tunnel.
type Call struct {
	Method  string
	Refused []pki.ID  // providers to use only if no other is left
	Standby bool      // an unhealthy provider may get the call if no healthy one takes it
	Urgent  bool      // its deadline leaves no time to hold it
	Waiting time.Time // when Pick first made the call wait; zero if it has not

	method   *method
	provider *Provider
	began    time.Time
	others   int       // calls that the provider already had
	ahead    int       // those of the same method
	bypassed *Provider // the nearer provider that the call would normally have gone to
}

// An Outcome is how a call ended.
type Outcome int

// The outcomes.
const (
	Unsent      Outcome = iota // it never left this node
	Succeeded                  // one request got one response
	Streamed                   // a stream or tunnel worked
	Answered                   // the request was at fault, as with NOT_FOUND
	Canceled                   // the caller gave up
	Unanswered                 // a tunnel's client sent data and closed first, and got no reply
	TimedOut                   // the deadline passed without a byte from the provider
	Failed                     // the provider may be at fault, as with INTERNAL
	Unavailable                // the backend returned UNAVAILABLE
	Refused                    // the provider did not pass the call on, or its connection broke
)

// begin assigns a call to a provider.
func (p *Policy) begin(now time.Time, c *Call, v *Provider) {
	c.others = v.running
	p.calls++
	p.running++
	v.running++
	v.turn, p.lastCall = p.calls, now
	v.breaker.begin(now)
	v.count()
	c.provider, c.began, c.ahead = v, now, v.lane(c.method).begin(now)
	p.noteOverflow(now, c)
}

func (v *Provider) count() {
	v.failures.begin(v.running, v.usage.recent.calls/usageMemory.Seconds())
	v.usage.begin()
}

// Finish records the end of a call that Pick has assigned. It reports whether waiting calls should pick again.
func (p *Policy) Finish(now time.Time, c *Call, o Outcome) (changed bool) {
	v, m := c.provider, c.method
	l, took, timed := v.lane(m), now.Sub(c.began), m.timed()
	p.running--
	v.running--
	l.running--
	l.unanswered = 0
	m.classify(o)
	switch {
	case o >= TimedOut, o == Unanswered && m.streams():
		p.fail(now, v, c.others)
	case o != Unsent && o != Canceled:
		v.failures.streak = 0
	}
	unary := o == Succeeded && !m.streams()
	if unary {
		v.usage.observe(took)
	}
	// A call that was cut short shows only that the response would have taken longer.
	overdue := timed && (o == TimedOut || o == Canceled) && l.recent.weight > 0 && logOf(took) > l.recent.mean
	if unary && m != &p.untimed || overdue {
		l.observe(now, took, c.ahead)
		c.correctBaseline(took)
	}
	if o == Unavailable && p.Ordered { // there are no failure rates to fall back on
		o = Refused
	}
	return v.breaker.finish(now, o) || timed != m.timed()
}

// Observe records the start or the failure of a call within a whole gRPC connection to v.
func (p *Policy) Observe(now time.Time, v *Provider, begins, failed bool) {
	p.review(now)
	if begins {
		p.calls++
		p.lastCall = now
		v.count()
	}
	if failed {
		p.fail(now, v, 0)
	} else if !begins {
		v.failures.streak = 0
	}
}
