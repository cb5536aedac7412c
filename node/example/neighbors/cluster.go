package main

import (
	"context"
	"errors"
	"fmt"
	"net/rpc"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"
)

// A cluster is a set of worker processes whose data directories are under dir.
type cluster struct {
	dir       string
	dimension int
	workers   []*process
}

// A process is the parent's handle on a Worker.
type process struct {
	name   string
	cmd    *exec.Cmd
	client *rpc.Client
}

// start starts or restarts the named worker and returns how many records it loaded from disk.
func (c *cluster) start(ctx context.Context, name string) (loaded uint64, err error) {
	args := StartArgs{Dir: filepath.Join(c.dir, name), Dimension: c.dimension}
	// The first worker creates the network. The others get a token from the oldest one.
	if len(c.workers) > 0 {
		if err := c.workers[0].call(ctx, "Nominate", struct{}{}, &args.Token); err != nil {
			return 0, err
		}
	}

	self, err := os.Executable()
	if err != nil {
		return 0, err
	}
	cmd := exec.Command(self) //nolint:gosec // this program
	cmd.Env = append(os.Environ(), workerEnv+"=1")
	cmd.Stderr = os.Stderr

	in, err := cmd.StdinPipe()
	if err != nil {
		return 0, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return 0, err
	}

	if err := cmd.Start(); err != nil {
		return 0, err
	}
	p := &process{name: name, cmd: cmd, client: rpc.NewClient(pipe{out, in})}
	c.workers = append(c.workers, p)

	count := new(uint64)
	if err := p.call(ctx, "Start", args, count); err != nil {
		return 0, err
	}
	return *count, nil
}

// kill sends SIGKILL to the oldest worker and waits for it to exit.
func (c *cluster) kill() {
	p := c.workers[0]
	c.workers = c.workers[1:]
	_ = p.cmd.Process.Kill() // fails only if the process has already exited
	_ = p.cmd.Wait()
}

// close kills all workers and removes their data.
func (c *cluster) close() error {
	for len(c.workers) > 0 {
		c.kill()
	}
	return os.RemoveAll(c.dir)
}

// converge waits until all workers hold the same records and have discovered each other.
func (c *cluster) converge(ctx context.Context) error {
	return retry(ctx, func() error {
		all := make([]Status, len(c.workers))
		for i, p := range c.workers {
			if err := p.call(ctx, "Status", struct{}{}, &all[i]); err != nil {
				return err
			}
		}
		if slices.ContainsFunc(all, func(s Status) bool { return s.Hash != all[0].Hash || s.Members < len(all) }) {
			return fmt.Errorf("nodes have not converged: %+v", all)
		}
		return nil
	})
}

// call calls a method of the Worker. If it fails, the caller must not read reply.
func (p *process) call(ctx context.Context, method string, args, reply any) (err error) {
	done := make(chan error, 1)
	go func() { done <- p.client.Call("Worker."+method, args, reply) }()
	select {
	case err = <-done:
		// Any error that the method itself did not return means that the connection to the process
		// failed.
		if _, ok := errors.AsType[rpc.ServerError](err); err != nil && !ok {
			err = fmt.Errorf("%w: %w", errExited, err)
		}
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		return fmt.Errorf("%s: %w", p.name, err)
	}
	return nil
}

var errExited = errors.New("process exited unexpectedly")

// retry calls f until it succeeds, a worker exits or ctx is done. It returns the last error.
func retry(ctx context.Context, f func() error) error {
	for {
		err := f()
		if err == nil || errors.Is(err, errExited) {
			return err
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ctx.Err(), err)
		}
	}
}
