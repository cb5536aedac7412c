//go:build unix

package serve

import (
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"
)

const (
	// outputLinger is how long output is still collected after a program exits, for the sake of
	// filters such as tee that it started.
	outputLinger = 200 * time.Millisecond

	// maxPipeSize is the most that a pipe can hold with the default limits of Linux.
	maxPipeSize = 1 << 20
)

// A processGroup is a program and its descendants.
type processGroup struct {
	cmd   *exec.Cmd
	pipes []*outputPipe
}

// isolate gives c its own process group, and connects its output through pipes that may outlive it.
// Call finish after c has exited.
func isolate(c *exec.Cmd) (*processGroup, error) {
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	stdout, err := newOutputPipe(c.Stdout)
	if err != nil {
		return nil, err
	}
	if c.Stdout == c.Stderr {
		c.Stdout, c.Stderr = stdout.w, stdout.w
		return &processGroup{cmd: c, pipes: []*outputPipe{stdout}}, nil
	}

	stderr, err := newOutputPipe(c.Stderr)
	if err != nil {
		stdout.finish()
		return nil, err
	}
	c.Stdout, c.Stderr = stdout.w, stderr.w
	return &processGroup{cmd: c, pipes: []*outputPipe{stdout, stderr}}, nil
}

// run starts the program and waits for it to exit.
func (g *processGroup) run() error { return runChild(g.cmd) }

// terminate asks the program and its descendants to exit.
func (g *processGroup) terminate() error {
	if syscall.Kill(-g.cmd.Process.Pid, syscall.SIGTERM) != nil {
		return os.ErrProcessDone
	}
	return nil
}

// kill waits until the group is empty, and kills it at the deadline.
func (g *processGroup) kill(deadline time.Time) {
	pid := g.cmd.Process.Pid
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for time.Now().Before(deadline) {
		if syscall.Kill(-pid, 0) != nil { // signal 0 only tests whether the group exists
			return
		}
		<-tick.C
	}
	_ = syscall.Kill(-pid, syscall.SIGKILL)
}

// finish collects the rest of the output. The command's writers are not used once it returns.
func (g *processGroup) finish() {
	for _, pipe := range g.pipes {
		pipe.finish()
	}
}

// An outputPipe copies what a program prints to a writer.
type outputPipe struct {
	r, w   *os.File
	to     io.Writer
	copied chan error
}

func newOutputPipe(to io.Writer) (*outputPipe, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	p := &outputPipe{r: r, w: w, to: to, copied: make(chan error, 1)}
	go func() {
		_, err := io.Copy(to, r)
		p.copied <- err
	}()
	return p, nil
}

// finish collects the rest of the program's output. If a background job still has the pipe, its
// output is discarded from then on.
func (p *outputPipe) finish() {
	_ = p.w.Close()
	_ = p.r.SetReadDeadline(time.Now().Add(outputLinger))
	if <-p.copied == nil { // the copy reached the end, so no process has the pipe
		_ = p.r.Close()
		return
	}
	// On a busy machine, the deadline can pass while the program's own output is still unread.
	_ = p.r.SetReadDeadline(time.Time{})
	if raw, err := p.r.SyscallConn(); err == nil {
		_ = raw.Read(func(fd uintptr) bool {
			rest := make([]byte, maxPipeSize)
			n, _ := syscall.Read(int(fd), rest) // does not block
			_, _ = p.to.Write(rest[:max(0, n)])
			return true
		})
	}
	go discard(p.r)
}

// discard reads r to its end and closes it. A background job that writes to a pipe without a reader dies of
// SIGPIPE, so discard uses a cat process, which can outlive the node. If cat fails, it reads r itself.
func discard(r *os.File) {
	defer r.Close()
	c := exec.Command("/bin/cat")
	c.Stdin = r
	c.Dir = "/"
	c.Env = []string{}
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if runChild(c) != nil {
		_, _ = io.Copy(io.Discard, r)
	}
}
