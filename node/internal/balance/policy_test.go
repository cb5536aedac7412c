package balance

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/pki"
)

// Whatever providers, connections and calls do, a call gets a connected provider, waits for a connection
// that is being made, or fails because none is possible. Reports stay within their ranges.
func TestPolicyInvariants(t *testing.T) {
	for seed := range testenv.ByTier[uint64](20, 100, 2000) {
		random, now := rand.New(rand.NewPCG(seed, 1)), epoch
		p, all := &Policy{Ordered: seed%8 == 0}, make([]Provider, 1+seed%9)
		var running []*Call
		for step := range 2000 {
			now = now.Add(scale(10*ms, math.Exp(2*random.NormFloat64())))
			switch n := random.IntN(100); {
			case n == 0:
				p.Set(now, someProviders(random, all))
			case n < 10:
				all[random.IntN(len(all))].SetState(now, []State{Idle, Down, Ready, Ready, Ready}[random.IntN(5)])
			case n < 55 && len(running) > 0:
				i, outcome := random.IntN(len(running)), Succeeded
				if random.Uint64N(100) < seed%4*seed%50 {
					outcome = Outcome(random.IntN(int(Refused) + 1))
				}
				p.Finish(now, running[i], outcome)
				running = slices.Delete(running, i, i+1)
			default:
				c := &Call{Method: fmt.Sprint(random.IntN(2)), Standby: n%2 == 0, Refused: []pki.ID{{byte(random.IntN(50))}}}
				d := p.Pick(now, c)
				if d.Provider != nil {
					running = append(running, c)
				}
				if wrong := checkDecision(p, now, c, d) + checkReport(p.Report(now)); wrong != "" || p.running != len(running) {
					t.Fatalf("seed %d, step %d: %s (%d of %d calls counted)", seed, step, wrong, p.running, len(running))
				}
			}
		}
	}
}

// someProviders returns all providers, or all but one, in random order and tiers. Unhealthy ones come last.
func someProviders(random *rand.Rand, all []Provider) (listed []*Provider) {
	tier := 0
	for n, i := range random.Perm(len(all))[random.IntN(2):] {
		tier += random.IntN(2)
		unhealthy := n > 0 && listed[n-1].Unhealthy || random.IntN(10) == 0
		all[i].Target = Target{ID: pki.ID{byte(i)}, Tier: tier, RTT: time.Duration(tier) * ms, Unhealthy: unhealthy}
		listed = append(listed, &all[i])
	}
	return listed
}

// checkDecision describes what is wrong with a decision, or returns "".
func checkDecision(p *Policy, now time.Time, c *Call, d Decision) string {
	some := func(f func(*Provider) bool) bool { return slices.ContainsFunc(p.providers, f) }
	untried := some(func(v *Provider) bool { return v.Usable() && v.ID != c.Refused[0] })
	switch v := d.Provider; {
	case v != nil && (v.state != Ready || !slices.Contains(p.providers, v)):
		return "the provider is not connected"
	case v != nil && (v.Unhealthy && !c.Standby || untried && (v.Unhealthy || v.ID == c.Refused[0])):
		return "the provider is unhealthy or has refused the call"
	case d.Wait && (!d.Until.After(now) || d.Until.Sub(now) > MaxHold):
		return "the call waits until " + d.Until.String()
	case d.Wait && now.Sub(p.started) >= MaxHold && !some(func(v *Provider) bool { return v.state == Connecting }):
		return "the call waits for nothing"
	case d.none() && some((*Provider).Usable):
		return "the call fails although a provider is usable"
	}
	return ""
}

// checkReport returns the report as text if one of its figures is out of range, and otherwise "".
func checkReport(r Report) string {
	fraction := func(x float64) bool { return x >= 0 && x <= 1 }
	if !fraction(r.Overflow) || slices.ContainsFunc(r.Providers, func(v ProviderReport) bool {
		return !fraction(v.Share) || !fraction(v.FailureRate) || v.Failures > v.Calls || v.ResponseTime < 0
	}) {
		return fmt.Sprintf("%+v", r)
	}
	return ""
}

// A report gives the share that overflows and its cause, and stops doing so when calls have returned.
func TestReportExplainsAnOverflow(t *testing.T) {
	for cause, begin := range map[Condition]func(*caller){
		Busy:        func(c *caller) { c.arrivals(150) },
		Slow:        func(c *caller) { c.replicas[0].slowdown = 10 },
		Failing:     func(c *caller) { c.replicas[0].failRate = 1 },
		Unreachable: func(c *caller) { c.policy.providers[0].SetState(c.time(), Down) },
	} {
		c := newModel(1).lone(2).caller().clients(2)
		c.run(5 * second)
		begin(c)
		far := c.measure(10*second, 5*second).from(1)
		for range 20 {
			c.run(300 * ms)
			if r := c.policy.Report(c.time()); r.Cause != cause || math.Abs(100*r.Overflow-far) > 10 {
				t.Fatalf("cause %s, with %.0f%% of the calls sent far away: the report disagrees: %+v", cause, far, r)
			}
		}
		c.stopLoad()
		c.replicas[0].slowdown, c.replicas[0].failRate = 1, 0
		c.policy.providers[0].SetState(c.time(), Ready)
		c.clients(2).run(15 * second)
		if r := c.policy.Report(c.time()); r.Cause != "" || r.Overflow != 0 || r.Providers[0].Condition != "" || r.Providers[0].Share < 0.9 {
			t.Errorf("after recovery from %s: got %+v, want no overflow", cause, r)
		}
	}
}

// With pick=order, neither a queue nor errors move a call.
func TestOrderNeverSpreads(t *testing.T) {
	c := newModel(1).add(1, 2, ms).add(1, 2, 2*ms).caller()
	c.policy.Ordered, c.replicas[0].failRate = true, 0.5
	if r := c.clients(24).run(10 * second); r.from(1) > 0 || c.connections != 1 {
		t.Errorf("got %d connections and %v, want one connection and all calls on the first replica", c.connections, r)
	}
}

func TestMethodsAreLimited(t *testing.T) {
	c := newModel(1).add(1, 8, ms).caller()
	c.method = func() string { return fmt.Sprint(c.random.Int()) }
	r := c.clients(8).run(2 * second)
	if lanes := len(c.policy.providers[0].lanes); len(c.policy.methods) != MaxMethods || lanes > MaxMethods+1 || r.total < 2*MaxMethods {
		t.Errorf("got %d methods and %d lanes after %d calls, want both limited by MaxMethods = %d",
			len(c.policy.methods), lanes, r.total, MaxMethods)
	}
}
