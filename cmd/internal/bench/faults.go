package bench

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// A fault is one kind of injected failure. Each round adds its measurements to a row.
type fault struct {
	name   string
	rounds func(detectOptions) int
	round  func(ctx context.Context, t *trial, o detectOptions, row *detectView) error
}

func faults() []fault {
	allRounds := func(o detectOptions) int { return o.rounds }
	halfRounds := func(o detectOptions) int { return (o.rounds + 1) / 2 }
	once := func(detectOptions) int { return 1 }
	return []fault{
		{"kill", allRounds, killRound},
		{"stop", allRounds, stopRound},
		{"half", halfRounds, halfRound},
		{"stall", allRounds, stallRound},
		{"pulse", once, pulseRound},
		{"hogs", once, hogRound},
	}
}

func faultNames() []string {
	return cli.Map(faults(), func(f fault) string { return f.name })
}

// inject runs all rounds of one kind of fault.
func (t *trial) inject(ctx context.Context, o detectOptions, p *cli.Progress, row *detectView) error {
	all := faults()
	f := all[slices.IndexFunc(all, func(f fault) bool { return f.name == row.Fault })]
	row.Rounds = f.rounds(o)
	for r := range row.Rounds {
		p.Step("%s, round %d of %d", f.name, r+1, row.Rounds)
		if err := t.settle(ctx); err != nil {
			return err
		}
		if err := f.round(ctx, t, o, row); err != nil {
			return err
		}
	}
	return nil
}

// nextNodes returns the next n nodes in rotation, so that no victim is damped for failing too often.
func (t *trial) nextNodes(n int) (nodes []int) {
	for range n {
		nodes = append(nodes, t.next)
		t.next = (t.next + 1) % len(t.shown)
	}
	return nodes
}

// killRound kills and restarts one node.
func killRound(ctx context.Context, t *trial, _ detectOptions, row *detectView) error {
	return t.kill(ctx, t.nextNodes(1), row)
}

// halfRound kills and restarts half of the nodes.
func halfRound(ctx context.Context, t *trial, _ detectOptions, row *detectView) error {
	return t.kill(ctx, t.nextNodes(len(t.shown)/2), row)
}

// kill kills the victims simultaneously, waits until all other nodes have detected that, and restarts the victims.
func (t *trial) kill(ctx context.Context, victims []int, row *detectView) error {
	t.setDown(victims, true)
	killedAt := time.Now()
	for _, i := range victims {
		_ = t.fleet.nodes[i].process.Process.Kill()
	}
	if err := t.awaitDetection(ctx, victims, killedAt, row); err != nil {
		return err
	}
	for _, i := range victims {
		t.cancel[i]() // stop following the victim's events
		<-t.fleet.nodes[i].gone
	}
	ready, err := t.launch(ctx, victims)
	if err != nil {
		return err
	}
	row.backs = append(row.backs, max(0, t.lastAlive(victims, ready).Sub(ready)).Milliseconds())
	t.countFalseVerdicts(victims, killedAt, row)
	return nil
}

// stopRound suspends a node until all others have marked it dead, and then resumes it.
func stopRound(ctx context.Context, t *trial, _ detectOptions, row *detectView) error {
	victims := t.nextNodes(1)
	v := t.fleet.nodes[victims[0]]
	t.setDown(victims, true)
	pausedAt := time.Now()
	if err := v.pause(); err != nil {
		return err
	}
	detectErr := t.awaitDetection(ctx, victims, pausedAt, row)
	resumedAt := time.Now()
	if err := errors.Join(detectErr, v.resume()); err != nil { // resume the node even if the wait failed
		return err
	}
	t.setDown(victims, false)
	return t.awaitRecovery(ctx, victims, pausedAt, resumedAt, row, "the resumed node alive")
}

// awaitRecovery waits until all running nodes list the single victim of a fault as alive, and records the result.
// The parameter what completes the message for a timeout.
func (t *trial) awaitRecovery(
	ctx context.Context, victims []int, faultStart, faultEnd time.Time, row *detectView, what string,
) error {
	limit, cancel := context.WithTimeoutCause(ctx, convergeTimeout, errors.New("timed out waiting for all peers to mark "+what))
	defer cancel()
	if err := t.until(limit, func() bool { return t.allReport(victims[0], api.StateAlive) }); err != nil {
		return err
	}
	row.backs = append(row.backs, t.lastAlive(victims, faultEnd).Sub(faultEnd).Milliseconds())
	t.countFalseVerdicts(victims, faultStart, row)
	return nil
}

// awaitDetection waits until all running nodes have marked all victims dead, and records the times.
func (t *trial) awaitDetection(ctx context.Context, victims []int, faultStart time.Time, row *detectView) error {
	limit, cancel := context.WithTimeout(ctx, detectTimeout)
	defer cancel()

	// A timeout is a result rather than an error: the missing verdicts count as missed.
	timeoutErr := t.until(limit, func() bool {
		return !slices.ContainsFunc(victims, func(peer int) bool { return !t.allReport(peer, api.StateDead) })
	})
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	row.Victims = len(victims)
	row.loads = append(row.loads, LoadAverage())

	var delays []int64 // milliseconds until each node's first verdict on each victim
	seen := map[[2]int]bool{}
	for _, change := range t.since(faultStart) {
		key := [2]int{change.node, change.peer}
		survivorReportsVictim := slices.Contains(victims, change.peer) && !slices.Contains(victims, change.node)
		if change.state != api.StateDead || !survivorReportsVictim || seen[key] {
			continue
		}
		seen[key] = true
		delays = append(delays, change.at.Sub(faultStart).Milliseconds())
	}

	// Every survivor should have a verdict on every victim.
	row.Missed += len(victims)*(len(t.shown)-len(victims)) - len(seen)
	if len(delays) == 0 {
		return nil
	}

	row.firsts = append(row.firsts, slices.Min(delays))
	if timeoutErr == nil {
		row.alls = append(row.alls, slices.Max(delays))
	}
	return nil
}

// lastAlive returns the latest time after since at which any of the nodes was marked alive.
func (t *trial) lastAlive(nodes []int, since time.Time) time.Time {
	last := since
	for _, change := range t.since(since) {
		if change.state == api.StateAlive && slices.Contains(nodes, change.peer) && change.at.After(last) {
			last = change.at
		}
	}
	return last
}

// countFalseVerdicts counts the dead and late verdicts on healthy nodes.
func (t *trial) countFalseVerdicts(victims []int, since time.Time, row *detectView) {
	for _, change := range t.since(since) {
		if slices.Contains(victims, change.peer) {
			continue
		}
		switch change.state {
		case api.StateDead:
			row.FalseDead++
		case api.StateLate:
			row.FalseLate++
		}
	}
}

// pulseRound suspends a node for most of each period, and measures how long it is listed as alive.
func pulseRound(ctx context.Context, t *trial, o detectOptions, row *detectView) error {
	victims := t.nextNodes(1)
	v := t.fleet.nodes[victims[0]]
	start := time.Now()
	for end := start.Add(time.Duration(o.seconds) * time.Second); time.Now().Before(end); {
		if err := v.pause(); err != nil {
			return err
		}
		sleepErr := t.fleet.sleep(ctx, pulseStopped)
		if err := errors.Join(sleepErr, v.resume()); err != nil {
			return err
		}
		if err := t.fleet.sleep(ctx, pulsePeriod-pulseStopped); err != nil {
			return err
		}
	}
	row.Victims = 1
	row.loads = append(row.loads, LoadAverage())
	row.ShownAlive = new(t.shownAlive(victims[0], start, start.Add(pulseWarmup), time.Now()))
	t.countFalseVerdicts(victims, start, row)
	return nil
}

// shownAlive returns the mean fraction of the time between from and to for which the other nodes list peer as
// alive. It replays the state changes since beginning, when all nodes listed peer as alive.
func (t *trial) shownAlive(peer int, beginning, from, to time.Time) float64 {
	var sum time.Duration
	changes := t.since(beginning)
	for i := range t.shown {
		if i == peer {
			continue
		}
		state, stateSince := api.StateAlive, beginning
		// addAliveTime adds the time from stateSince to until if the state is alive, but only the part after from.
		addAliveTime := func(until time.Time) {
			if state == api.StateAlive && until.After(from) {
				sum += min(until.Sub(stateSince), until.Sub(from))
			}
		}
		for _, change := range changes {
			if change.node == i && change.peer == peer && change.at.Before(to) {
				addAliveTime(change.at)
				state, stateSince = change.state, change.at
			}
		}
		addAliveTime(to)
	}
	return float64(sum) / float64(to.Sub(from)) / float64(len(t.shown)-1)
}

// hogRound saturates all CPUs for o.seconds, and counts the false verdicts in that time.
func hogRound(ctx context.Context, t *trial, o detectOptions, row *detectView) error {
	start := time.Now()
	var done atomic.Bool
	var hogs sync.WaitGroup
	for range runtime.NumCPU() {
		hogs.Go(func() {
			for !done.Load() { // a deliberate busy loop
			}
		})
	}
	err := t.fleet.sleep(ctx, time.Duration(o.seconds)*time.Second)
	done.Store(true)
	hogs.Wait()
	row.loads = append(row.loads, LoadAverage())
	t.countFalseVerdicts(nil, start, row)
	return err
}
