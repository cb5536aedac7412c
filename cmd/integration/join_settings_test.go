package integration

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// anyPorts are the flags of a node that listens on free ports.
var anyPorts = []string{"--listen", "127.0.0.1:0", "--register", "127.0.0.1:0"}

// runAt runs a command for the node in dir, and fails the test unless it exits with the given code.
func runAt(t *testing.T, dir string, code int, args ...string) call {
	t.Helper()
	got := run(t, "", nil, append([]string{"--dir", dir}, args...)...)
	if got.code != code {
		t.Fatalf("g2g %s: exit %d, want %d: %s", args[0], got.code, code, got.err)
	}
	return got
}

// serveAt runs g2g serve until the test ends. The returned channel is closed once the node prints its ready line.
func serveAt(t *testing.T, dir string, args ...string) <-chan struct{} {
	t.Helper()
	ready, setReady := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer setReady()
		app := newApp(strings.NewReader(""), cancelOnWrite(setReady), io.Discard, nil)
		app.Run(t.Context(), append([]string{"serve", "--dir", dir}, args...))
	}()
	t.Cleanup(func() { <-done })
	return ready.Done()
}

// servedNetwork returns the data directory of the running first node of a network, and a token file as @FILE.
func servedNetwork(t *testing.T) (dir, token string) {
	t.Helper()
	dir = filepath.Join(testenv.ShortTempDir(t), "a")
	runAt(t, dir, cli.ExitDone, append([]string{"init", "--name", "a"}, anyPorts...)...)
	<-serveAt(t, dir, "--tag", "from=serve")

	file := filepath.Join(t.TempDir(), "token")
	issued := runAt(t, dir, cli.ExitDone, "nominate", "-q", "--uses", "5")
	if err := os.WriteFile(file, []byte(issued.out), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir, "@" + file
}

var suggestedCommand = regexp.MustCompile(`(?m)to apply it, run g2g (.*) --dir .*$`)

// followWarnings runs the commands that warnings suggest, and checks their number.
func followWarnings(t *testing.T, dir, warnings string, want int) {
	t.Helper()
	commands := suggestedCommand.FindAllStringSubmatch(warnings, -1)
	if len(commands) != want {
		t.Fatalf("got %d commands, want %d:\n%s", len(commands), want, warnings)
	}
	for _, command := range commands {
		words := cli.Map(strings.Fields(command[1]), func(word string) string { return strings.Trim(word, `'"`) })
		runAt(t, dir, cli.ExitDone, words...)
	}
}

func wantNoWarning(t *testing.T, got call) {
	t.Helper()
	if strings.Contains(got.err, "warning") {
		t.Errorf("got a warning, want none:\n%s", got.err)
	}
}

func TestRepeatedSetupWarnsOfChangedFlags(t *testing.T) {
	first, token := servedNetwork(t)
	dir := filepath.Join(testenv.ShortTempDir(t), "b")
	join := func(flags ...string) call {
		t.Helper()
		return runAt(t, dir, cli.ExitDone, append([]string{"join", token}, flags...)...)
	}

	t.Run("unchanged", func(t *testing.T) {
		wantNoWarning(t, join(append([]string{"--name", "b", "--tag", "x=1,y=2"}, anyPorts...)...))
		wantNoWarning(t, join(append([]string{"--name", "b", "--tag", "y=2,x=1"}, anyPorts...)...))
	})

	t.Run("every flag of a stopped node", func(t *testing.T) {
		// Gossip can take the first port only after registration has left it. The node is stopped, so nothing listens.
		ports := freePorts(t, 2)
		runAt(t, dir, cli.ExitDone, "config", "set", "register.listen", ":"+ports[0])
		flags := []string{
			"--name", "c", "--tag", "", "--listen", "127.0.0.1:" + ports[0], "--register", "127.0.0.1:" + ports[1], "--monitor", "127.0.0.1:0",
			"--advertise", "B.example:1", "--seed", "a.example:1,b.example:1", "--outbound-proxy", "env",
		}
		got := join(flags...)
		clitest.WantContains(t, got.err, "warning: --name was not saved; to apply it, run g2g config set name c --dir ", "--seed was not saved")

		followWarnings(t, dir, got.err, len(flags)/2)
		wantNoWarning(t, join(flags...))
	})

	t.Run("credentials", func(t *testing.T) {
		runAt(t, dir, cli.ExitDone, "config", "set", "outbound.proxy", "http://u:old@127.0.0.1:1")
		got := join("--outbound-proxy", "http://u:secret@127.0.0.1:1")
		clitest.WantContains(t, got.err, "in place of URL and run g2g config set outbound.proxy URL")
		if strings.Contains(got.err, "secret") {
			t.Errorf("the warning shows the password: %s", got.err)
		}
	})

	t.Run("invalid flag", func(t *testing.T) {
		clitest.WantContains(t, join("--name", "No Name").err, "--name was not applied, and is invalid")
	})

	t.Run("removed token", func(t *testing.T) {
		followWarnings(t, dir, runAt(t, dir, cli.ExitDone, "join", token+".gone", "--name", "d").err, 1)
	})

	t.Run("init of a stopped node", func(t *testing.T) {
		followWarnings(t, dir, runAt(t, dir, cli.ExitFailed, "init", "--name", "e").err, 1)
	})

	t.Run("running node", func(t *testing.T) {
		followWarnings(t, first, runAt(t, first, cli.ExitDone, "join", token, "--name", "f").err, 1)
		wantNoWarning(t, runAt(t, first, cli.ExitDone, "join", token, "--name", "f", "--tag", "from=serve"))
		followWarnings(t, first, runAt(t, first, cli.ExitFailed, "init", "--name", "g").err, 1)

		runAt(t, first, cli.ExitDone, "config", "set", "monitor.listen", "127.0.0.1:0")
		runAt(t, first, cli.ExitDone, "config", "set", "name", "h", "--no-reload")
		got := runAt(t, first, cli.ExitDone, "join", token, "--name", "h", "--tag", "from=join", "--monitor", "127.0.0.1:0")
		clitest.WantContains(t, got.err,
			"--name is saved but not in effect; to apply it, run g2g reload",
			"--monitor is saved but not in effect; to apply it, "+restartStep(),
			"--tag was not applied; the running node takes that setting from flag --tag")
	})
}
