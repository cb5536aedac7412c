package e2e

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/bench"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
)

// A site is one node in its own process, which is this test binary under the program's name. It runs on loopback, or on a host of
// a lab.
type site struct {
	t       testing.TB
	name    string
	dir     string
	program string   // g2g, or a program that embeds a node
	binary  string   // if set, the path to run as g2g instead of this test binary
	flags   []string // of init, join and serve
	env     []string
	enter   []string // command prefix, for example to enter a namespace
	process *exec.Cmd
	in      io.WriteCloser
	out     *bufio.Reader
	log     string
	ready   map[string]string // the fields of its ready line
}

// newSite returns a node on loopback, whose data directory does not exist yet.
func newSite(t testing.TB, name string) *site {
	t.Helper()
	top := t.TempDir()
	s := &site{
		t: t, name: name, dir: filepath.Join(top, name), log: filepath.Join(top, "log"), program: "g2g",
		flags: []string{"--listen", "127.0.0.1:0", "--register", "127.0.0.1:0"},
	}
	t.Cleanup(func() {
		s.kill()
		if log, err := os.ReadFile(s.log); err == nil && t.Failed() {
			lines := strings.Split(strings.TrimSpace(string(log)), "\n")
			t.Logf("end of the log of %s:\n%s", name, strings.Join(lines[max(0, len(lines)-15):], "\n"))
		}
	})
	return s
}

// command returns a command that runs a program with the site's prefix and environment. The program is killed if the test
// process dies.
func (s *site) command(program string, args ...string) *exec.Cmd {
	s.t.Helper()
	if program == "g2g" && s.binary != "" {
		program = s.binary
	}
	path, err := exec.LookPath(program)
	if err != nil {
		s.t.Fatal(err)
	}
	all := append(append(append([]string{}, s.enter...), path), args...)
	c := exec.Command(all[0], all[1:]...)
	c.Env = append(os.Environ(), s.env...)
	bench.KillWithParent(c)
	return c
}

// run runs a g2g command on the node's data directory and returns its stdout. It fails the test if the command fails.
func (s *site) run(command string, args ...string) string {
	s.t.Helper()
	c := s.command("g2g", append([]string{command, "--dir", s.dir}, args...)...)
	var stderr strings.Builder
	c.Stderr = &stderr
	out, err := c.Output()
	if err != nil {
		s.t.Fatalf("%s: g2g %s: %v: %s", s.name, command, err, stderr.String())
	}
	return strings.TrimSpace(string(out))
}

// found creates a new network with g2g init. It does not start the node.
func (s *site) found() {
	s.t.Helper()
	s.run("init", append([]string{"-q", "--name", s.name}, s.flags...)...)
}

// join joins the site to the network, with a token from the running nominator. It does not start the node.
func (s *site) join(nominator *site) {
	s.t.Helper()
	token := nominator.run("nominate", "-q")
	s.run("join", append([]string{token, "-q", "--name", s.name}, s.flags...)...)
}

// start runs the node with extraFlags after its own flags, and returns once it is ready.
func (s *site) start(extraFlags ...string) {
	s.t.Helper()
	args := []string{"--dir", s.dir}
	if s.program == "g2g" {
		args = append(append([]string{"serve"}, args...), s.flags...)
	}
	c := s.command(s.program, append(args, extraFlags...)...)
	log, err := os.OpenFile(s.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		s.t.Fatal(err)
	}
	defer log.Close()
	c.Stderr = log
	out, err := c.StdoutPipe()
	if err == nil {
		s.in, err = c.StdinPipe()
	}
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		s.t.Fatal(err)
	}
	s.process, s.out = c, bufio.NewReader(out)
	line, err := s.out.ReadString('\n')
	if err != nil || !strings.HasPrefix(line, "ready ") {
		s.t.Fatalf("%s is not ready: %q, %v", s.name, line, err)
	}
	s.ready = map[string]string{}
	for word := range strings.FieldsSeq(line) {
		key, value, _ := strings.Cut(word, "=")
		s.ready[key] = value
	}
}

// end sends a signal and waits for the process to exit.
func (s *site) end(sig os.Signal) {
	s.t.Helper()
	if s.process == nil {
		return
	}

	if runtime.GOOS == "windows" && sig != syscall.SIGKILL { // it has no other signal to send
		s.run("stop")
	} else if err := s.process.Process.Signal(sig); err != nil {
		s.t.Errorf("%s: %v", s.name, err)
		_ = s.process.Process.Kill() // or the wait would never end
	}

	_ = s.in.Close()
	_ = s.process.Wait() // the exit status does not matter
	s.process = nil
}

// stop shuts the node down gracefully.
func (s *site) stop() { s.end(syscall.SIGTERM) }

// kill ends the node with SIGKILL, if it is running.
func (s *site) kill() {
	if s.process != nil {
		s.end(syscall.SIGKILL)
	}
}

// ask calls f with a client of the node's admin API, and fails the test if f returns an error.
func (s *site) ask(f func(context.Context, *api.Client) error) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), clitest.Timeout)
	defer cancel()
	c, err := api.Dial(ctx, s.dir)
	if err == nil {
		defer c.Close()
		err = f(ctx, c)
	}
	if err != nil {
		s.t.Fatalf("%s: %v", s.name, err)
	}
}

// snapshot returns the running node's current state. It retries, because a busy machine can make the request time out.
func (s *site) snapshot() (p api.Snapshot) {
	s.t.Helper()
	limit := time.Now().Add(clitest.Timeout)
	s.ask(func(ctx context.Context, c *api.Client) error {
		for {
			var err error
			if p, err = c.Snapshot(ctx); err == nil || time.Now().After(limit) {
				return err
			}
		}
	})
	return p
}

// awaitPing pings a peer until it answers, and returns how long that took.
func (s *site) awaitPing(peer string) time.Duration {
	s.t.Helper()
	for began := time.Now(); ; {
		out, err := s.command("g2g", "ping", "-c", "1", "--dir", s.dir, peer).CombinedOutput()
		took := time.Since(began)
		switch {
		case err == nil:
			return took.Round(time.Millisecond)
		case took > clitest.Timeout:
			s.t.Fatalf("%s: g2g ping %s: %v: %s", s.name, peer, err, out)
		}
	}
}

// await runs g2g wait on every site at once, and returns the time until the condition held on all of them.
func await(t testing.TB, sites []*site, condition string) time.Duration {
	t.Helper()
	return startAwait(t, sites, condition, clitest.Timeout)(time.Now())
}

// startAwait starts g2g wait on every site. The returned function blocks until all have finished, and returns the time from since
// until the last one did.
func startAwait(t testing.TB, sites []*site, condition string, limit time.Duration) func(since time.Time) time.Duration {
	t.Helper()
	var all sync.WaitGroup
	failures := make([]string, len(sites))
	ends := make([]time.Time, len(sites))
	for i, s := range sites {
		c := s.command("g2g", "wait", "-q", "--dir", s.dir, "--for", condition, "--timeout", limit.String())
		c.Env = append(c.Env, "GOMAXPROCS=1")
		var stderr strings.Builder
		c.Stderr = &stderr
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		all.Go(func() {
			if err := c.Wait(); err != nil {
				failures[i] = fmt.Sprintf("%s: %v: %s", s.name, err, stderr.String())
			}
			ends[i] = time.Now()
		})
	}
	return func(since time.Time) (longest time.Duration) {
		t.Helper()
		all.Wait()
		for i := range sites {
			if failures[i] != "" {
				t.Error(failures[i])
			}
			longest = max(longest, ends[i].Sub(since))
		}
		if t.Failed() {
			t.FailNow()
		}
		return longest
	}
}

// network founds a network on the first site, joins and starts the others, and waits until all list each other as alive.
func network(t testing.TB, sites []*site) {
	t.Helper()
	sites[0].found()
	sites[0].start()
	for _, s := range sites[1:] {
		s.join(sites[0])
		s.start()
	}
	await(t, sites, fmt.Sprintf("alive==%d", len(sites)-1))
}
