package balance

import (
	"strings"
	"time"
)

const (
	// MaxMethods limits the methods whose response times are tracked. Others are balanced like streams.
	MaxMethods    = 128
	maxMethodName = 512

	// unaryProof is how many unary calls in a row outweigh one that looked like a stream.
	unaryProof = 100
)

// A method is what the policy knows about one gRPC method. Each is tracked separately, so that a change
// in the mix of methods does not look like load or a fault.
type method struct {
	index    int
	calls    uint64
	samples  float64
	noise    float64 // mean difference between consecutive samples of a provider, which a queue does not raise
	unproven int     // unary calls that must still follow the last stream
	compared uint64  // calls at the last comparison with a farther group
	doubt    float64 // a call goes to a farther group when failures have raised this to 1
	reviewed moment  // when its failures last faded

	timedOutAt *Provider // where its latest timeout was
	timedOut   time.Time
}

// timed reports whether the method is known to be unary. A forward cannot know before a call has ended.
func (m *method) timed() bool { return m.samples > 0 && !m.streams() }

// method returns the state of the named method, and creates it on first use. Methods beyond MaxMethods, and those with
// overlong names, share p.untimed.
func (p *Policy) method(name string) *method {
	if m := p.methods[name]; m != nil {
		return m
	}
	if len(p.methods) == MaxMethods || len(name) > maxMethodName {
		return &p.untimed
	}
	if p.methods == nil {
		p.methods = map[string]*method{}
	}
	m := &method{index: len(p.methods) + 1} // p.untimed has the index 0
	p.methods[strings.Clone(name)] = m
	return m
}

// streams reports whether the method has recently carried a stream, or a tunnel that got a reply.
func (m *method) streams() bool { return m.unproven > 0 }

// classify uses the outcome of a call to decide whether the method streams. After a stream, it takes unaryProof unary
// calls for the method to count as unary again.
func (m *method) classify(o Outcome) {
	if o == Streamed {
		m.unproven = unaryProof
	} else if o == Succeeded && m.streams() {
		m.unproven--
	}
}

// alsoTimesOutElsewhere records a timeout at v, and reports whether the previous one was recent and at
// another provider.
func (m *method) alsoTimesOutElsewhere(now time.Time, v *Provider) bool {
	elsewhere := m.timedOutAt != v && now.Sub(m.timedOut) < maxPause
	m.timedOutAt, m.timedOut = v, now
	return elsewhere
}
