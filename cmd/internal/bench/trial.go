package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// A trial tracks the states that the nodes of a fleet report for each other. It identifies nodes by
// their index in the fleet.
type trial struct {
	fleet *fleet
	next  int // the next victim
	began time.Time

	apps   []*publisher
	stalls int // number of stalls so far

	mu      sync.Mutex
	changed chan struct{}  // closed and replaced at each change
	indexOf map[string]int // node index by ID
	shown   [][]string     // shown[node][peer] is the state that node reports
	heard   []stateChange  // in order of arrival
	down    []bool         // killed, or stopped
	follow  sync.WaitGroup
	cancel  map[int]context.CancelFunc // ends the following of a node
}

// A stateChange is a change in the state that a node reports for a peer.
type stateChange struct {
	node, peer int
	state      string
	at         time.Time // by the node's clock, which is the local one
	detail     string
}

func newTrial(b *fleet, n int) *trial {
	t := &trial{
		fleet: b, began: time.Now(), changed: make(chan struct{}), indexOf: map[string]int{},
		shown: make([][]string, n), down: make([]bool, n), cancel: map[int]context.CancelFunc{},
	}
	b.nodes = make([]*nodeProcess, n)
	return t
}

// launch starts the given nodes and waits for convergence. The result is the time at which all of them were ready.
func (t *trial) launch(ctx context.Context, nodes []int) (ready time.Time, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, convergeTimeout, fmt.Errorf("the network did not converge within %s", convergeTimeout))
	defer cancel()
	for _, i := range nodes {
		if t.fleet.nodes[i], err = t.fleet.launch(ctx, i, t.settings(i)...); err != nil {
			return ready, err
		}
	}
	for _, i := range nodes {
		v := t.fleet.nodes[i]
		if err := v.awaitReady(ctx); err != nil {
			return ready, err
		}
		t.mu.Lock()
		t.indexOf[v.id] = i
		t.mu.Unlock()
	}
	ready = time.Now()
	for _, i := range nodes { // only now are all IDs in t.indexOf
		if err := t.watch(ctx, i); err != nil {
			return ready, err
		}
	}
	return ready, t.until(ctx, t.converged)
}

// watch starts following the events of node i in the background, from the beginning of its log.
func (t *trial) watch(ctx context.Context, i int) error {
	t.mu.Lock()
	t.shown[i], t.down[i] = make([]string, len(t.shown)), false
	t.mu.Unlock()
	node, err := api.Dial(ctx, t.fleet.nodes[i].dir)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	t.cancel[i] = cancel
	t.follow.Go(func() {
		defer node.Close()
		_ = node.Events(ctx, 0, true, func(e api.EventView) error { // the exit of the process is detected elsewhere
			t.record(i, e)
			return nil
		})
	})
	return nil
}

// record records an event of node i if it is a change in a peer's state, and wakes the callers of until.
func (t *trial) record(i int, e api.EventView) {
	switch e.Kind {
	case api.StateAlive, api.StateLate, api.StateDead, api.StateLeft:
	default:
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	peer, ok := t.indexOf[e.Peer]
	if !ok || e.Time == nil {
		return
	}
	t.heard = append(t.heard, stateChange{node: i, peer: peer, state: e.Kind, at: *e.Time, detail: e.Detail})
	t.shown[i][peer] = e.Kind
	close(t.changed)
	t.changed = make(chan struct{})
}

// until waits until met returns true. It calls met with t.mu held.
func (t *trial) until(ctx context.Context, met func() bool) error {
	for {
		t.mu.Lock()
		ok, changed := met(), t.changed
		t.mu.Unlock()
		if ok {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// converged reports whether every node lists all others as alive.
func (t *trial) converged() bool {
	for i := range t.shown {
		if !t.allReport(i, api.StateAlive) {
			return false
		}
	}
	return true
}

// allReport reports whether all running nodes list a peer in the given state.
func (t *trial) allReport(peer int, state string) bool {
	for i := range t.shown {
		if i != peer && !t.down[i] && t.shown[i][peer] != state {
			return false
		}
	}
	return true
}

// settle waits until the network has stayed converged for beforeFault.
func (t *trial) settle(ctx context.Context) error {
	overall, cancel := context.WithTimeoutCause(ctx, convergeTimeout,
		fmt.Errorf("the network did not stay converged for %s; timed out after %s", beforeFault, convergeTimeout))
	defer cancel()
	for {
		if err := t.until(overall, t.converged); err != nil {
			return err
		}
		quiet, cancel := context.WithTimeout(overall, beforeFault)
		err := t.until(quiet, func() bool { return !t.converged() })
		cancel()
		if err != nil { // the wait ended without a loss of convergence
			return context.Cause(overall) // nil if only the quiet period ended
		}
	}
}

// since returns the changes at or after the given time.
func (t *trial) since(at time.Time) []stateChange {
	t.mu.Lock()
	defer t.mu.Unlock()
	return cli.Matching(t.heard, func(n stateChange) bool { return !n.at.Before(at) })
}

// setDown records whether the nodes are down. allReport ignores the reports of a node that is down.
func (t *trial) setDown(nodes []int, down bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, i := range nodes {
		t.down[i] = down
	}
}

// end stops following the nodes' events.
func (t *trial) end() {
	for _, cancel := range t.cancel {
		cancel()
	}
	t.follow.Wait()
}

// write writes all changes to a file as JSON lines.
func (t *trial) write(path string) error {
	type line struct {
		AtMS   int64  `json:"at_ms"` // from the beginning of the measurement
		Node   string `json:"node"`
		Peer   string `json:"peer"`
		State  string `json:"state"`
		Detail string `json:"detail"`
	}
	var lines []line
	for _, change := range t.since(time.Time{}) {
		lines = append(lines, line{
			AtMS:   change.at.Sub(t.began).Milliseconds(),
			Node:   t.fleet.nodes[change.node].name,
			Peer:   t.fleet.nodes[change.peer].name,
			State:  change.state,
			Detail: change.detail,
		})
	}
	var b strings.Builder
	err := errors.Join(cli.WriteLines(&b, lines), os.WriteFile(path, []byte(b.String()), 0o600))
	if err != nil {
		return fmt.Errorf("write events file: %w", err)
	}
	return nil
}
