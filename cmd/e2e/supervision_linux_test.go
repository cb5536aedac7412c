package e2e

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// awaitStatus waits for a process to end, and kills it if that takes too long.
func awaitStatus(t *testing.T, c *exec.Cmd) syscall.WaitStatus {
	t.Helper()
	defer time.AfterFunc(time.Minute, func() { _ = c.Process.Kill() }).Stop()
	if err := c.Wait(); c.ProcessState == nil {
		t.Fatal(err)
	}
	status, _ := c.ProcessState.Sys().(syscall.WaitStatus)
	return status
}

// A node that crashes logs the cause, and dies of SIGABRT without a core dump. The systemd unit restarts a node that dies of a
// signal, but not one that exits with Go's usual status 2.
func TestCrashAbortsWithoutCoreDump(t *testing.T) {
	parallel(t)
	s := newSite(t, "n")
	s.found()
	// The node may dump as much as the hard limit allows, into a directory of this test.
	s.enter = []string{"sh", "-c", `ulimit -c "$(ulimit -Hc)" && cd "$0" && exec "$@"`, t.TempDir()}
	for cause, signal := range map[string]syscall.Signal{
		"panic": syscall.SIGALRM, "fatal error": syscall.SIGALRM, "SIGSEGV": syscall.SIGSEGV, "SIGABRT": syscall.SIGABRT,
	} {
		s.env = []string{crashVariable + "=" + cause}
		s.start()
		node := s.process
		s.process = nil // this test waits for the process, so the site's cleanup must not
		if err := node.Process.Signal(signal); err != nil {
			t.Error(err)
		}
		if status := awaitStatus(t, node); status.Signal() != syscall.SIGABRT || status.CoreDump() {
			t.Errorf("%s: the node ended with %v, want SIGABRT without a core dump", cause, node.ProcessState)
		}
		if log, err := os.ReadFile(s.log); !strings.Contains(string(log), cause+": ") {
			t.Errorf("%s: the log does not name the cause (%v)", cause, err)
		}
	}
}

// Under systemd, which sets NOTIFY_SOCKET, invalid settings make g2g serve exit with the usage status, after which the unit
// does not restart it. Outside systemd, or if the file cannot be read, it exits with the ordinary failure status.
func TestInvalidConfigurationPreventsRestart(t *testing.T) {
	parallel(t)
	invalid, unreadable, dangling, empty := t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()
	if err := errors.Join(clitest.WriteFile(invalid, config.FileName, "bogus = 1\n"),
		os.Symlink("missing", filepath.Join(dangling, config.FileName)),
		os.Mkdir(filepath.Join(unreadable, config.FileName), 0o700)); err != nil {
		t.Fatal(err)
	}
	socket := filepath.Join(t.TempDir(), "notify")
	for _, c := range []struct {
		dir, socket, level string
		want               int
	}{
		{invalid, socket, "info", cli.ExitUsage},
		{invalid, "", "info", cli.ExitFailed},
		{empty, socket, "loud", cli.ExitUsage},
		{unreadable, socket, "info", cli.ExitFailed},
		{dangling, socket, "info", cli.ExitFailed},
	} {
		node := newSite(t, "n").command("g2g", "serve", "--dir", c.dir)
		node.Env = append(node.Env, "NOTIFY_SOCKET="+c.socket, "G2G_LOG_LEVEL="+c.level)
		if err := node.Start(); err != nil {
			t.Fatal(err)
		}
		if got := awaitStatus(t, node).ExitStatus(); got != c.want {
			t.Errorf("%+v: got exit %d, want %d", c, got, c.want)
		}
	}
}

// fullPipe returns a pipe that accepts no more writes, and contains only empty lines.
func fullPipe(t *testing.T) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = r.Close(), w.Close() })
	size, err := unix.FcntlInt(w.Fd(), unix.F_GETPIPE_SZ, 0)
	if err == nil {
		_, err = w.WriteString(strings.Repeat("\n", size))
	}
	if err != nil {
		t.Fatal(err)
	}
	return r, w
}

// A node whose stdout and stderr are full pipes still starts, reloads and exits.
func TestServeWithBlockedOutput(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	s := newSite(t, "n")
	s.found()
	socket, path := clitest.ListenNotify(t)
	s.env = []string{"NOTIFY_SOCKET=" + path}
	start := func(flags ...string) (node *exec.Cmd, stdout *os.File) {
		node = s.command("g2g", append([]string{"serve", "--dir", s.dir}, flags...)...)
		stdout, node.Stdout = fullPipe(t)
		_, node.Stderr = fullPipe(t)
		if err := node.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = node.Process.Kill() })
		return node, stdout
	}
	// expect skips notifications to systemd until one begins with state.
	expect := func(state string) {
		for !strings.HasPrefix(clitest.ReadNotification(t, socket), state) {
			continue
		}
	}

	node, _ := start()
	expect("READY=1")
	_ = node.Process.Signal(syscall.SIGHUP)
	expect("RELOADING=1")
	_ = node.Process.Signal(syscall.SIGTERM)
	expect("STOPPING=1")
	if awaitStatus(t, node) != 0 {
		t.Errorf("after SIGTERM: got %v, want exit 0", node.ProcessState)
	}

	if node, _ = start("--bogus"); awaitStatus(t, node).ExitStatus() != cli.ExitUsage {
		t.Errorf("with an invalid flag: got %v, want exit %d", node.ProcessState, cli.ExitUsage)
	}

	// The ready line is not lost: it arrives once the pipe is read.
	node, stdout := start()
	expect("READY=1")
	_ = stdout.SetReadDeadline(time.Now().Add(time.Minute))
	var word string
	if _, err := fmt.Fscan(bufio.NewReader(stdout), &word); word != "ready" {
		t.Errorf("once the pipe was drained, the node printed %q (%v)", word, err)
	}
	_ = node.Process.Kill()
	awaitStatus(t, node)
}
