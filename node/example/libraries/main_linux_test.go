// These tests run the example programs and g2g as real processes.
package libraries_test

import (
	"context"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

const timeout = 2 * time.Minute

var bin string // the directory of the programs

func TestMain(m *testing.M) {
	var err error
	if bin, err = os.MkdirTemp("", "libraries"); err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(bin)
	m.Run()
}

var build = sync.OnceValues(func() ([]byte, error) {
	if out, err := exec.Command("go", "build", "-ldflags=-s", "-o", bin, "./http", "./raft").CombinedOutput(); err != nil {
		return out, err
	}
	return exec.Command("go", "build", "-C", "../../..", "-ldflags=-s", "-o", bin, ".").CombinedOutput()
})

// await polls done until it returns true, and fails the test after the timeout.
func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	for tick, deadline := time.Tick(50*time.Millisecond), time.After(timeout); !done(); {
		select {
		case <-tick:
		case <-deadline:
			t.Fatal("timed out waiting for " + what)
		}
	}
}

// A machine is the working directory of a test's processes.
type machine struct {
	*testing.T
	dir string
}

// newMachine marks the test as parallel, builds the programs once, and returns an empty working directory.
func newMachine(t *testing.T) machine {
	t.Helper()
	testenv.NeedPrograms(t, "go")
	t.Parallel()
	if out, err := build(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	return machine{t, t.TempDir()}
}

// start runs a command line, which may begin with environment variables and has no quoting.
func (m machine) start(line string) *process {
	m.Helper()
	args, env := strings.Fields(line), os.Environ()
	for strings.Contains(args[0], "=") {
		env, args = append(env, args[0]), args[1:]
	}
	c := exec.Command(filepath.Join(bin, args[0]), args[1:]...)
	c.Dir = m.dir
	c.Env = env
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return start(m.T, c, syscall.SIGKILL)
}

// g2g runs a g2g command that must succeed, and returns its output.
func (m machine) g2g(args string) string {
	m.Helper()
	return m.start("g2g -q " + args).succeeds()
}

const loopback = " --listen 127.0.0.1:0 --register 127.0.0.1:0"

// serve runs g2g with a directory that belongs to a network.
func (m machine) serve(env, dir string) *process {
	m.Helper()
	p := m.start(env + " g2g serve --dir " + dir)
	m.g2g("wait --for joined --dir " + dir)
	return p
}

// embed starts a node in the test's own process.
func (m machine) embed(name, token string) *node.Node {
	m.Helper()
	cfg := node.DefaultConfig()
	cfg.Name, cfg.Gossip.Listen, cfg.Register.Listen = name, "127.0.0.1:0", "127.0.0.1:0"
	ctx, cancel := context.WithTimeout(m.Context(), timeout)
	defer cancel()
	n, err := node.Start(ctx, filepath.Join(m.dir, name), cfg, node.Options{Token: token})
	if err != nil {
		m.Fatal(err)
	}
	m.Cleanup(func() { n.Close() })
	return n
}

type process struct {
	t      *testing.T
	cmd    *exec.Cmd
	log    string // the file that holds stdout and stderr
	exited chan struct{}
}

// start starts c, and ends it with the signal when the test ends.
func start(t *testing.T, c *exec.Cmd, signal os.Signal) *process {
	t.Helper()
	p := &process{t, c, filepath.Join(t.TempDir(), "log"), make(chan struct{})}
	file, err := os.Create(p.log)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	c.Stdout, c.Stderr = file, file
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		c.Wait()
		close(p.exited)
	}()
	t.Cleanup(func() {
		p.stop(signal)
		if t.Failed() && !c.ProcessState.Success() {
			t.Logf("%s printed:\n%s", c, p.output())
		}
	})
	return p
}

func (p *process) output() string {
	text, _ := os.ReadFile(p.log)
	return strings.TrimSpace(string(text))
}

// prints waits until the process has printed text.
func (p *process) prints(text string) {
	p.t.Helper()
	await(p.t, text, func() bool { return strings.Contains(p.output(), text) })
}

func (p *process) stop(signal os.Signal) {
	p.cmd.Process.Signal(signal)
	p.wait()
}

// wait returns the exit code.
func (p *process) wait() int {
	p.t.Helper()
	select {
	case <-p.exited:
	case <-time.After(timeout):
		p.t.Fatalf("%s did not exit in time", p.cmd)
	}
	return p.cmd.ProcessState.ExitCode()
}

// succeeds waits for exit status 0, and returns the output.
func (p *process) succeeds() string {
	p.t.Helper()
	if code := p.wait(); code != 0 {
		p.t.Fatalf("%s exited with status %d", p.cmd, code)
	}
	return p.output()
}

// fails waits for exit status 1, and checks that the output contains why.
func (p *process) fails(why string) {
	p.t.Helper()
	if code := p.wait(); code != 1 || !strings.Contains(p.output(), why) {
		p.t.Errorf("%s exited with status %d, want 1 and %q", p.cmd, code, why)
	}
}
