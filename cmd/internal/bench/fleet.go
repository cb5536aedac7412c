package bench

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
)

const (
	readyTimeout    = 60 * time.Second  // for a process to be ready
	convergeTimeout = 120 * time.Second // for the network to converge
	stopTimeout     = 10 * time.Second  // for a graceful leave, after which the process is killed
)

// A fleet is a set of nodes that run as child processes.
type fleet struct {
	a     *cli.App
	dir   string
	nodes []*nodeProcess
}

// A nodeProcess is the process of one node.
type nodeProcess struct {
	name, dir string
	process   *exec.Cmd
	ready     chan struct{} // closed when it has printed its ready line
	id        string        // set once it is ready
	gone      chan struct{} // closed when it has ended
}

// program returns a command that runs this executable under the same name, without the g2g and
// systemd variables of this process.
func (b *fleet) program(ctx context.Context, args ...string) (*exec.Cmd, error) {
	path, err := os.Executable()
	if err != nil {
		return nil, err
	}
	c := exec.CommandContext(ctx, path, args...) //nolint:gosec // this very program
	c.Args[0] = os.Args[0]
	for _, entry := range b.a.Environ {
		if !strings.HasPrefix(entry, "G2G_") && !strings.HasPrefix(entry, "NOTIFY_") && !strings.HasPrefix(entry, "WATCHDOG_") {
			c.Env = append(c.Env, entry)
		}
	}
	KillWithParent(c)
	return c, nil
}

func (b *fleet) nodeDir(i int) (name, dir string) {
	name = fmt.Sprintf("node-%d", i+1)
	return name, filepath.Join(b.dir, name)
}

// createNetwork creates the data directories of a network of n members, and leaves no node running.
func (b *fleet) createNetwork(ctx context.Context, n int, p *cli.Progress) error {
	if err := b.create(ctx, 0, "", "init"); err != nil {
		return err
	}

	founder, err := b.launch(ctx, 0)
	if err != nil {
		return err
	}
	defer stop(founder)
	if err := founder.awaitReady(ctx); err != nil {
		return err
	}

	node, err := api.Dial(ctx, founder.dir)
	if err != nil {
		return err
	}
	defer node.Close()
	issued, err := node.Nominate(ctx, api.Nomination{Mode: api.ModeServer, TTL: time.Hour, Uses: uint32(n)}) //nolint:gosec // n is small
	if err != nil {
		return err
	}

	for i := 1; i < n; i++ {
		p.Step("adding node %d of %d", i+1, n)
		if err := b.create(ctx, i, issued.Token, "join", "-"); err != nil { // g2g join retries at the founder's rate limit
			return err
		}
	}
	return nil
}

// create runs g2g init or g2g join for node i, with the given standard input.
func (b *fleet) create(ctx context.Context, i int, stdin string, command ...string) error {
	name, dir := b.nodeDir(i)
	c, err := b.program(ctx, append(command, "-q", "--dir", dir, "--name", name, "--listen", "127.0.0.1:0", "--register", "127.0.0.1:0")...)
	if err != nil {
		return err
	}
	var stderr bytes.Buffer
	c.Stdin, c.Stderr = strings.NewReader(stdin), &stderr
	if err := c.Run(); err != nil {
		return fmt.Errorf("g2g %s: %w: %s", command[0], err, strings.TrimSpace(stderr.String()))
	}
	return nil
}

// launch starts the process of a node, with settings added to its environment.
func (b *fleet) launch(ctx context.Context, i int, settings ...string) (*nodeProcess, error) {
	name, dir := b.nodeDir(i)
	c, err := b.program(context.WithoutCancel(ctx), "serve", "--dir", dir) // only stop ends the process, gracefully
	if err != nil {
		return nil, err
	}
	c.Env = append(c.Env, settings...)

	log, err := os.OpenFile(filepath.Join(dir, "serve.log"), os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	c.Stderr = log

	out, err := c.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := c.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}

	v := &nodeProcess{name: name, dir: dir, process: c, ready: make(chan struct{}), gone: make(chan struct{})}
	go func() {
		defer close(v.gone)
		lines := bufio.NewScanner(out)
		if lines.Scan() && strings.HasPrefix(lines.Text(), "ready ") {
			v.id = idIn(lines.Text())
			close(v.ready)
		}
		for lines.Scan() { // drain the output until the process exits
		}
		_ = c.Wait()
	}()
	return v, nil
}

// idIn returns the ID in a ready line.
func idIn(line string) string {
	for word := range strings.FieldsSeq(line) {
		if id, ok := strings.CutPrefix(word, "id="); ok {
			return id
		}
	}
	return ""
}

// awaitReady waits for the process to print its ready line.
func (v *nodeProcess) awaitReady(ctx context.Context) error {
	select {
	case <-v.ready:
		return nil
	case <-v.gone:
		return v.exitError()
	case <-time.After(readyTimeout):
		return fmt.Errorf("%s was not ready within %s", v.name, readyTimeout)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// exitError returns the error for a process that exited unexpectedly, with its last log line.
func (v *nodeProcess) exitError() error {
	log, _ := os.ReadFile(filepath.Join(v.dir, "serve.log")) // the exit code is reported regardless
	lines := strings.Split(strings.TrimSpace(string(log)), "\n")
	return fmt.Errorf("%s exited unexpectedly (%s): %s", v.name, v.process.ProcessState, lines[len(lines)-1])
}

// stop asks all processes at once to end, and waits for that. It skips those that are nil.
func stop(nodes ...*nodeProcess) {
	var stopping sync.WaitGroup
	for _, v := range nodes {
		if v == nil {
			continue
		}
		stopping.Go(func() {
			_ = v.process.Process.Signal(syscall.SIGTERM) // it may be gone already
			kill := time.AfterFunc(stopTimeout, func() { _ = v.process.Process.Kill() })
			defer kill.Stop()
			<-v.gone
		})
	}
	stopping.Wait()
}

// startAll starts all nodes. It returns the milliseconds until half of them listed all other nodes as alive, and
// until all of them did.
func (b *fleet) startAll(ctx context.Context) (half, all int64, err error) {
	// b.dir holds one data directory for each node.
	entries, err := os.ReadDir(b.dir)
	if err != nil {
		return 0, 0, err
	}

	ctx, cancel := context.WithTimeoutCause(ctx, convergeTimeout, fmt.Errorf("the network did not converge within %s", convergeTimeout))
	defer cancel()

	started := time.Now()
	for i := range entries {
		v, err := b.launch(ctx, i)
		if err != nil {
			return 0, 0, err
		}
		b.nodes = append(b.nodes, v)
	}

	var elapsed []int64
	for _, v := range b.nodes {
		at, err := v.awaitPeers(ctx, len(entries)-1)
		if err != nil {
			return 0, 0, cli.PreferCause(ctx, err)
		}
		elapsed = append(elapsed, at.Sub(started).Milliseconds())
	}

	slices.Sort(elapsed)
	return elapsed[(len(elapsed)-1)/2], elapsed[len(elapsed)-1], nil
}

// awaitPeers waits until the node lists the given number of peers as alive, and returns the time of that
// event from the node's log. It polls slowly, one node at a time, because watching all nodes would
// distort the measurement.
func (v *nodeProcess) awaitPeers(ctx context.Context, others int) (at time.Time, err error) {
	if err := v.awaitReady(ctx); err != nil {
		return at, err
	}
	node, err := api.Dial(ctx, v.dir)
	if err != nil {
		return at, err
	}
	defer node.Close()
	for {
		p, err := node.Snapshot(ctx)
		switch {
		// A running node may time out while many are starting, so that error alone is retried.
		case err != nil && (v.ended() || ctx.Err() != nil || cli.CodeOf(err) != cli.ExitUnreachable):
			return at, fmt.Errorf("%s: %w", v.name, err)
		case err == nil && api.InState(p.Peers, api.StateAlive) >= others:
			return v.convergedAt(ctx, node, others)
		}
		cli.Pause(ctx, cli.RetryInterval)
	}
}

// ended reports whether the process has exited.
func (v *nodeProcess) ended() bool {
	select {
	case <-v.gone:
		return true
	default:
		return false
	}
}

// convergedAt returns the time at which the event log first shows the given number of peers alive.
func (v *nodeProcess) convergedAt(ctx context.Context, node *api.Client, others int) (at time.Time, err error) {
	alive := map[string]bool{}
	err = node.Events(ctx, 0, false, func(e api.EventView) error {
		switch e.Kind {
		case api.StateAlive:
			alive[e.Peer] = true
		case api.StateLate, api.StateDead, api.StateLeft:
			delete(alive, e.Peer)
		default:
			return nil
		}
		if len(alive) >= others && e.Time != nil {
			at = *e.Time
			return api.ErrMet
		}
		return nil
	})
	if errors.Is(err, api.ErrMet) {
		return at, nil
	}
	err = cmp.Or(err, errors.New("no such event"))
	return at, fmt.Errorf("%s: cannot determine from the event log when all %d peers were alive: %w", v.name, others, err)
}

// sleep waits for d. It returns an error as soon as a node's process exits or ctx is done.
func (b *fleet) sleep(ctx context.Context, d time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	for _, v := range b.nodes {
		go func() {
			select {
			case <-v.gone:
				cancel()
			case <-ctx.Done():
			}
		}()
	}
	<-ctx.Done()
	for _, v := range b.nodes {
		if v.ended() {
			return v.exitError()
		}
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return nil
	}
	return context.Cause(ctx)
}

// withFleet creates a network of n nodes in a temporary directory and calls use, which starts them.
// It then stops the nodes and removes the directory.
func withFleet[T any](ctx context.Context, a *cli.App, n int, use func(context.Context, *fleet, *cli.Progress) (T, error)) (none T, err error) {
	if err := checkSupported(); err != nil {
		return none, err
	}
	b := &fleet{a: a}
	if b.dir, err = os.MkdirTemp("", "g2g-bench-"); err != nil {
		return none, fmt.Errorf("create temporary directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(b.dir)) }()
	defer func() { stop(b.nodes...) }()
	p := a.Progress("creating the network")
	defer p.End()
	if err := b.createNetwork(ctx, n, p); err != nil {
		return none, cli.PreferCause(ctx, err)
	}
	return use(ctx, b, p)
}
