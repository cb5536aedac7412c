package balance

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// Whatever the load and the providers do, a call with Only gets no other provider. It gets its own whenever that is
// connected, even if it drains, is unhealthy or has been ejected.
func TestOnlyItsProviderGetsACall(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 2))
		now := epoch
		p := &Policy{Ordered: seed%8 == 0}
		all := make([]Provider, 2+seed%5)
		var running []*Call
		for step := range 1000 {
			now = now.Add(time.Duration(random.IntN(50)) * ms)
			switch n := random.IntN(100); {
			case n == 0 || step == 0:
				listed := someProviders(random, all)
				listed[random.IntN(len(listed))].Draining = true
				p.Set(now, listed)
			case n < 10:
				all[random.IntN(len(all))].SetState(now, []State{Idle, Down, Ready, Ready, Ready}[random.IntN(5)])
			case n < 45 && len(running) > 0:
				p.Finish(now, running[0], Outcome(random.IntN(int(BackendDown)+1)))
				running = running[1:]
			default:
				c := &Call{Standby: true, Urgent: true, Refused: []pki.ID{{byte(random.IntN(20))}}}
				own := &all[1+random.IntN(len(all)-1)] // the first has the zero ID
				if n%2 == 0 {
					c.Only = own.ID
				}
				d := p.Pick(now, c)
				if d.Provider != nil {
					running = append(running, c)
				}

				if c.Only.IsZero() || d.Provider == own {
					continue
				}
				refusedOnStandby := own.Unhealthy && c.Refused[0] == own.ID
				if available := own.state == Ready && slices.Contains(p.providers, own) && !refusedOnStandby; d.Provider != nil || available {
					t.Fatalf("seed %d, step %d: got %+v for a call to %+v", seed, step, d, own.Target)
				}
			}
		}
	}
}

// The tunnels that continue after a restart do not wait for other providers, as a burst of new ones does.
func TestCallWithOnlyIsNotHeldAtTheStart(t *testing.T) {
	own := &Provider{ID: pki.ID{1}}
	p := &Policy{Starting: true}
	p.Set(epoch, []*Provider{own})
	own.SetState(epoch, Ready)

	for i := range 3 {
		if d := p.Pick(epoch, &Call{Only: own.ID}); d.Provider != own {
			t.Errorf("call %d: got %+v, want its provider at once", i+1, d)
		}
	}
	if d := p.Pick(epoch, new(Call)); !d.Wait {
		t.Errorf("a new call: got %+v, want it held", d)
	}
}
