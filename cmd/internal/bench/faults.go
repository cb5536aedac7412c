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
	often := func(o detectOptions) int { return o.rounds }
	half := func(o detectOptions) int { return (o.rounds + 1) / 2 }
	once := func(detectOptions) int { return 1 }
	return []fault{
		{"kill", often, killRound}, {"stop", often, stopRound}, {"half", half, halfRound}, {"stall", often, stallRound}, {"pulse", once, pulseRound}, {"hogs", once, hogRound},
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

// rotate returns the next n nodes in rotation, so that no victim is damped for failing too often.
func (t *trial) rotate(n int) (nodes []int) {
	for range n {
		nodes = append(nodes, t.next)
		t.next = (t.next + 1) % len(t.shown)
	}
	return nodes
}

func killRound(ctx context.Context, t *trial, _ detectOptions, row *detectView) error {
	return t.kill(ctx, t.rotate(1), row)
}

func halfRound(ctx context.Context, t *trial, _ detectOptions, row *detectView) error {
	return t.kill(ctx, t.rotate(len(t.shown)/2), row)
}

// kill kills nodes simultaneously, waits until all others have detected it, and restarts them.
func (t *trial) kill(ctx context.Context, nodes []int, row *detectView) error {
	t.mark(nodes, true)
	at := time.Now()
	for _, i := range nodes {
		_ = t.fleet.nodes[i].process.Process.Kill()
	}
	if err := t.awaitDetection(ctx, nodes, at, row); err != nil {
		return err
	}
	for _, i := range nodes {
		t.cancel[i]()
		<-t.fleet.nodes[i].gone
	}
	ready, err := t.launch(ctx, nodes)
	if err != nil {
		return err
	}
	row.backs = append(row.backs, max(0, t.lastAlive(nodes, ready).Sub(ready)).Milliseconds())
	t.countFalseVerdicts(nodes, at, row)
	return nil
}

// stopRound suspends a node until all others have marked it dead, and then resumes it.
func stopRound(ctx context.Context, t *trial, _ detectOptions, row *detectView) error {
	nodes := t.rotate(1)
	v := t.fleet.nodes[nodes[0]]
	t.mark(nodes, true)
	at := time.Now()
	if err := v.pause(); err != nil {
		return err
	}
	found := t.awaitDetection(ctx, nodes, at, row)
	again := time.Now()
	if err := errors.Join(found, v.resume()); err != nil {
		return err
	}
	t.mark(nodes, false)
	return t.awaitRecovery(ctx, nodes, at, again, row, "the resumed node alive")
}

// awaitRecovery waits until all peers list the victim of a fault, which lasted from at to again, as
// alive, and records the result. what completes the message for a timeout.
func (t *trial) awaitRecovery(ctx context.Context, nodes []int, at, again time.Time, row *detectView, what string) error {
	limit, cancel := context.WithTimeoutCause(ctx, listTime, errors.New("timed out waiting for all peers to mark "+what))
	defer cancel()
	if err := t.until(limit, func() bool { return t.everywhere(nodes[0], api.StateAlive) }); err != nil {
		return err
	}
	row.backs = append(row.backs, t.lastAlive(nodes, again).Sub(again).Milliseconds())
	t.countFalseVerdicts(nodes, at, row)
	return nil
}

// awaitDetection waits until all running nodes have marked all victims dead, and records the times.
func (t *trial) awaitDetection(ctx context.Context, nodes []int, at time.Time, row *detectView) error {
	limit, cancel := context.WithTimeout(ctx, detectTimeout)
	defer cancel()
	err := t.until(limit, func() bool {
		return !slices.ContainsFunc(nodes, func(peer int) bool { return !t.everywhere(peer, api.StateDead) })
	})
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	row.Victims = len(nodes)
	row.loads = append(row.loads, LoadAverage())
	var after []int64 // milliseconds until each node's first verdict on each victim
	seen := map[[2]int]bool{}
	for _, n := range t.since(at) {
		key := [2]int{n.node, n.peer}
		if n.state != api.StateDead || !slices.Contains(nodes, n.peer) || slices.Contains(nodes, n.node) || seen[key] {
			continue
		}
		seen[key] = true
		after = append(after, n.at.Sub(at).Milliseconds())
	}
	row.Missed += len(nodes)*(len(t.shown)-len(nodes)) - len(seen)
	if len(after) == 0 {
		return nil
	}
	row.firsts = append(row.firsts, slices.Min(after))
	if err == nil {
		row.alls = append(row.alls, slices.Max(after))
	}
	return nil
}

// lastAlive returns the latest time after since at which any of the nodes was marked alive.
func (t *trial) lastAlive(nodes []int, since time.Time) time.Time {
	last := since
	for _, n := range t.since(since) {
		if n.state == api.StateAlive && slices.Contains(nodes, n.peer) && n.at.After(last) {
			last = n.at
		}
	}
	return last
}

// countFalseVerdicts counts the dead and late verdicts on healthy nodes.
func (t *trial) countFalseVerdicts(victims []int, since time.Time, row *detectView) {
	for _, n := range t.since(since) {
		if slices.Contains(victims, n.peer) {
			continue
		}
		switch n.state {
		case api.StateDead:
			row.FalseDead++
		case api.StateLate:
			row.FalseLate++
		}
	}
}

// pulseRound suspends a node for most of each period, and measures how long it is listed as alive.
func pulseRound(ctx context.Context, t *trial, o detectOptions, row *detectView) error {
	nodes := t.rotate(1)
	v := t.fleet.nodes[nodes[0]]
	at := time.Now()
	for end := at.Add(time.Duration(o.seconds) * time.Second); time.Now().Before(end); {
		if err := v.pause(); err != nil {
			return err
		}
		stopped := t.fleet.rest(ctx, pulseStopped)
		if err := errors.Join(stopped, v.resume()); err != nil {
			return err
		}
		if err := t.fleet.rest(ctx, pulsePeriod-pulseStopped); err != nil {
			return err
		}
	}
	row.Victims = 1
	row.loads = append(row.loads, LoadAverage())
	row.ShownAlive = new(t.shownAlive(nodes[0], at, at.Add(pulseFound), time.Now()))
	t.countFalseVerdicts(nodes, at, row)
	return nil
}

// shownAlive returns the mean fraction of the time between from and to for which nodes list peer as
// alive. All of them did at beginning.
func (t *trial) shownAlive(peer int, beginning, from, to time.Time) float64 {
	var sum time.Duration
	all := t.since(beginning)
	for i := range t.shown {
		if i == peer {
			continue
		}
		state, at := api.StateAlive, beginning
		count := func(until time.Time) {
			if state == api.StateAlive && until.After(from) {
				sum += min(until.Sub(at), until.Sub(from))
			}
		}
		for _, n := range all {
			if n.node == i && n.peer == peer && n.at.Before(to) {
				count(n.at)
				state, at = n.state, n.at
			}
		}
		count(to)
	}
	return float64(sum) / float64(to.Sub(from)) / float64(len(t.shown)-1)
}

// hogRound saturates all CPUs.
func hogRound(ctx context.Context, t *trial, o detectOptions, row *detectView) error {
	at := time.Now()
	var enough atomic.Bool
	var hogs sync.WaitGroup
	for range runtime.NumCPU() {
		hogs.Go(func() {
			for !enough.Load() { // a deliberate busy loop
			}
		})
	}
	err := t.fleet.rest(ctx, time.Duration(o.seconds)*time.Second)
	enough.Store(true)
	hogs.Wait()
	row.loads = append(row.loads, LoadAverage())
	t.countFalseVerdicts(nil, at, row)
	return err
}
