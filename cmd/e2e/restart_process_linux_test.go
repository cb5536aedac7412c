package e2e

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// startAlone starts a founder whose binary can be replaced, with a prefix for its command.
func startAlone(t *testing.T, enter ...string) *site {
	testenv.Long(t)
	parallel(t)
	s := newSite(t, "alone")
	s.linkBinary()
	s.found()
	s.enter = enter
	s.start()
	s.enter = nil
	return s
}

// failToExecute runs a restart whose new binary loses its permission to execute in its check.
func (s *site) failToExecute() {
	s.t.Helper()
	s.replaceBinary(fmt.Sprintf("#!/bin/sh\nchmod -x \"$0\"\nexec %s \"$@\"\n", pathOfG2G(s.t)))
	if _, messages, code := s.tryRestart(); code != cli.ExitFailed || !strings.Contains(messages, "permission denied") {
		s.t.Fatalf("got exit status %d and %q, want a failure to execute", code, messages)
	}
	s.replaceBinary("")
}

// moveOutOfInit restarts a node that unshare has started as PID 1, and returns the ID of the child that runs it afterward.
func (s *site) moveOutOfInit() (pid string) {
	first := childrenOf(strconv.Itoa(s.process.Process.Pid))[0]
	s.restart()
	pollUntil(s.t, clitest.Timeout, func() error {
		children, files := childrenOf(first), openFilesOf(first)
		holdsSocket := slices.ContainsFunc(files, func(file string) bool { return strings.HasPrefix(file, "socket:") })
		if len(children) != 1 || holdsSocket {
			return fmt.Errorf("PID 1: got the children %v and the open files %q, want one child and no socket", children, files)
		}
		pid = children[0]
		return nil
	})
	return pid
}

// handlerProperties returns the limit on open files, the signal masks and the handover's variable as a handler gets them.
func (s *site) handlerProperties() string {
	return s.run("query", "properties", "-o", "text")
}

func TestRestartKeepsTheLimitsAndSignals(t *testing.T) {
	s := startAlone(t, "prlimit", "--nofile=512:2048")
	s.configure(`[[on]]
event = ['query:properties']
allow = ['*']
run = ['/bin/sh', '-c', 'ulimit -Sn; env | grep HANDOVER; exec grep -E "^Sig(Blk|Ign)" /proc/self/status']
`)
	s.run("reload")
	pid := s.process.Process.Pid
	wantLimit := func(want uint64, when string) {
		t.Helper()
		var got unix.Rlimit
		if err := unix.Prlimit(pid, unix.RLIMIT_NOFILE, nil, &got); err != nil || got.Cur != want {
			t.Errorf("the node's limit on open files %s: got %d and %v, want %d", when, got.Cur, err, want)
		}
	}
	first := s.handlerProperties()
	if !strings.HasPrefix(first, "alone: 512\n") {
		t.Fatalf("a handler: got %q, want the limit 512", first)
	}

	s.restart()
	wantLimit(2047, "after a restart")
	s.failToExecute()
	wantLimit(2047, "after a failed restart")
	s.restart()
	if got := s.handlerProperties(); got != first {
		t.Errorf("a handler after the restarts: got %q, want still %q", got, first)
	}

	if err := unix.Prlimit(pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 1000, Max: 1000}, nil); err != nil {
		t.Fatal(err)
	}
	s.restart()
	wantLimit(1000, "after an operator has changed it")

	s.failToExecute()
	_ = s.process.Process.Signal(syscall.SIGHUP)
	_ = s.process.Process.Signal(syscall.SIGINT)
	if err := s.process.Wait(); err != nil {
		t.Errorf("after SIGHUP and SIGINT: got %v, want a graceful stop", err)
	}
	s.process = nil
}

func TestRestartedNodeStopsWithItsSupervisor(t *testing.T) {
	s := startAlone(t, "sh", "-c", `setpriv --pdeathsig TERM "$@"; :`, "supervisor")
	pid := childrenOf(strconv.Itoa(s.process.Process.Pid))[0]
	for range 3 { // the main thread may happen to execute the program
		s.restart()
	}

	s.kill()
	pollUntil(t, clitest.Timeout, func() error {
		if state, err := os.ReadFile("/proc/" + pid + "/stat"); err == nil && !strings.Contains(string(state), ") Z ") {
			return fmt.Errorf("process %s has outlived its supervisor", pid)
		}
		return nil
	})
}

// PID 1 gets only the signals that it handles, so it must handle them at every moment of a restart.
func TestInitGetsSignalsInARestart(t *testing.T) {
	testenv.NeedRoot(t, "create a PID namespace")
	for _, c := range []struct {
		name       string
		signal     syscall.Signal
		isStarting bool // the signal arrives before the new program can handle it
		want       int
	}{
		{"SIGTERM during", syscall.SIGTERM, true, 128 + int(syscall.SIGTERM)},
		{"SIGINT during", syscall.SIGINT, true, 128 + int(syscall.SIGTERM)},
		{"SIGTERM after", syscall.SIGTERM, false, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := startAlone(t, "unshare", "--pid", "--kill-child")
			first, _ := strconv.Atoi(childrenOf(strconv.Itoa(s.process.Process.Pid))[0])
			if c.isStarting {
				s.runBeforeStart(fmt.Sprintf("kill -HUP 1; kill -%d 1; exec sleep 600", c.signal))
				s.tryRestart()
			} else {
				s.moveOutOfInit()
				_ = syscall.Kill(first, syscall.SIGHUP)
				s.awaitLogged("reloaded")
				_ = syscall.Kill(first, c.signal)
			}

			_ = s.process.Wait()
			if got := s.process.ProcessState.ExitCode(); got != c.want {
				t.Errorf("got exit status %d, want %d", got, c.want)
			}
			s.process = nil
		})
	}
}
