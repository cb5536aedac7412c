package e2e

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// TestCutProcesses partitions a network of real nodes, first cutting off one node and then half of them, and logs how long it
// takes to converge after healing. By default it runs one round with 8 nodes, and heals as soon as the nodes that were cut off
// are marked dead. CUT_NODES, CUT_ROUNDS and CUT_SECONDS change that. A round fails if it takes longer than CUT_BOUND_MS.
func TestCutProcesses(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	n := envInt(t, "CUT_NODES", 8)
	rounds := envInt(t, "CUT_ROUNDS", 1)
	cutSeconds := envInt(t, "CUT_SECONDS", 0)
	bound := time.Duration(envInt(t, "CUT_BOUND_MS", int(clitest.Timeout.Milliseconds()))) * time.Millisecond
	l := newLab(t, n)
	sites := l.sites()
	network(t, sites)
	for _, cutOff := range []int{1, n / 2} {
		var times []time.Duration
		for range rounds {
			took := l.cutRound(sites, cutOff, time.Duration(cutSeconds)*time.Second)
			if took > bound {
				t.Errorf("%d of %d cut off: converged only %s after healing", cutOff, n, took)
			}
			times = append(times, took.Round(time.Millisecond))
		}
		slices.Sort(times)
		t.Logf("%d of %d cut off, %d rounds: converged after %v", cutOff, n, rounds, times)
	}
}

// startTime is how long the g2g wait processes get to start before the measurement begins. Starting many at once loads the
// machine.
const startTime = 3 * time.Second

// cutRound cuts off the last nodes for the given time, and at least until they are marked dead. It then heals the partition and
// returns the time to converge.
func (l *lab) cutRound(sites []*site, cutOff int, length time.Duration) time.Duration {
	l.t.Helper()
	n := len(sites)
	remaining, isolated := sites[:n-cutOff], sites[n-cutOff:]
	began := time.Now()
	l.cut(l.hosts[n-cutOff:]...)
	await(l.t, remaining, fmt.Sprintf("dead==%d", cutOff))
	if cutOff > 1 { // an isolated node marks no peer dead
		await(l.t, isolated, fmt.Sprintf("dead==%d", n-cutOff))
	}
	healTimer := time.NewTimer(max(startTime, time.Until(began.Add(length))))
	defer healTimer.Stop()
	awaitConverged := startAwait(l.t, sites, fmt.Sprintf("alive==%d", n-1), length+clitest.Timeout)
	<-healTimer.C
	healed := time.Now()
	l.heal()
	took := awaitConverged(healed)
	first, last := recoveryTimes(sites, healed)
	l.t.Logf("%d of %d: the first alive event came %s after healing, the last %s; g2g wait saw it after %s", cutOff, n, first, last,
		took.Round(time.Millisecond))
	return took
}

// recoveryTimes returns the time from healing to the first and to the last alive event on any node.
func recoveryTimes(sites []*site, healed time.Time) (first, last time.Duration) {
	first = clitest.Timeout
	for _, s := range sites {
		s.ask(func(ctx context.Context, c *api.Client) error {
			return c.Events(ctx, clitest.Timeout, false, func(e api.EventView) error {
				if e.Kind == api.StateAlive && e.Time.After(healed) {
					first, last = min(first, e.Time.Sub(healed)), max(last, e.Time.Sub(healed))
				}
				return nil
			})
		})
	}
	return first.Round(time.Millisecond), last.Round(time.Millisecond)
}
