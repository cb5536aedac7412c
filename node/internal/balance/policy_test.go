package balance

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// Whatever providers, connections and calls do, a call gets a connected provider, waits for a connection
// that is being made, or fails because none is possible. Reports stay within their ranges.
func TestPolicyInvariants(t *testing.T) {
	for seed := range testenv.ByTier[uint64](20, 100, 2000) {
		random := rand.New(rand.NewPCG(seed, 1))
		now := epoch
		p := &Policy{Ordered: seed%8 == 0}
		all := make([]Provider, 1+seed%9)
		var running []*Call
		for step := range 2000 {
			now = now.Add(scale(10*ms, math.Exp(2*random.NormFloat64())))
			switch n := random.IntN(100); {
			case n == 0: // the list of providers changes
				p.Set(now, someProviders(random, all))
			case n < 10: // a connection changes its state
				all[random.IntN(len(all))].SetState(now, []State{Idle, Down, Ready, Ready, Ready}[random.IntN(5)])
			case n < 55 && len(running) > 0: // a call ends
				i := random.IntN(len(running))
				outcome := Succeeded
				// Depending on the seed, up to half of the calls get a random outcome.
				if random.Uint64N(100) < seed%4*seed%50 {
					outcome = Outcome(random.IntN(int(BackendDown) + 1))
				}
				p.Finish(now, running[i], outcome)
				running = slices.Delete(running, i, i+1)
			default: // a call begins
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
	// A usable provider that has not refused the call must be preferred to unhealthy and refusing ones.
	betterExists := some(func(v *Provider) bool { return v.Usable() && v.ID != c.Refused[0] })
	switch v := d.Provider; {
	case v != nil && (v.state != Ready || !slices.Contains(p.providers, v)):
		return "the provider is not connected"
	case v != nil && (v.Unhealthy && !c.Standby || betterExists && (v.Unhealthy || v.ID == c.Refused[0])):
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
	for cause, provoke := range map[Condition]func(*caller){
		Busy:        func(c *caller) { c.arrivals(150) },
		Slow:        func(c *caller) { c.replicas[0].slowdown = 10 },
		Failing:     func(c *caller) { c.replicas[0].failRate = 1 },
		Unreachable: func(c *caller) { c.policy.providers[0].SetState(c.time(), Down) },
	} {
		c := newModel(1).oneNearFiveFar(2).caller().clients(2)
		c.run(5 * second)
		// While the near replica has the condition, each report must match the measured share within 10 points.
		provoke(c)
		farPercent := c.measure(10*second, 5*second).shareFrom(1)
		for range 20 {
			c.run(300 * ms)
			if r := c.policy.Report(c.time()); r.Cause != cause || math.Abs(100*r.Overflow-farPercent) > 10 {
				t.Fatalf("cause %s, with %.0f%% of the calls sent far away: the report disagrees: %+v", cause, farPercent, r)
			}
		}
		// Remove every cause, and return to a light load.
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
	c.policy.Ordered = true
	// The first replica fails half of its calls, and has only two workers for 24 clients.
	c.replicas[0].failRate = 0.5
	if r := c.clients(24).run(10 * second); r.shareFrom(1) > 0 || c.connections != 1 {
		t.Errorf("got %d connections and %v, want one connection and all calls on the first replica", c.connections, r)
	}
}

// Even if every call has a new method name, the policy tracks only MaxMethods of them, plus one lane for the rest.
func TestMethodsAreLimited(t *testing.T) {
	c := newModel(1).add(1, 8, ms).caller()
	c.method = func() string { return fmt.Sprint(c.random.Int()) }
	r := c.clients(8).run(2 * second)
	if lanes := len(c.policy.providers[0].lanes); len(c.policy.methods) != MaxMethods || lanes > MaxMethods+1 || r.total < 2*MaxMethods {
		t.Errorf("got %d methods and %d lanes after %d calls, want both limited by MaxMethods = %d",
			len(c.policy.methods), lanes, r.total, MaxMethods)
	}
}
