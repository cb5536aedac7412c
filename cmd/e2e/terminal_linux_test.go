package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/tui/ptytest"
)

// terminalTime limits how long a test waits for output on a terminal.
const terminalTime = 5 * time.Minute

const recordingOfHealthyNetwork = "../../tui/testdata/well.jsonl"

// onTerminal starts g2g on a terminal, with tmp as its TMPDIR.
func onTerminal(t *testing.T, term *ptytest.Terminal, tmp string, args ...string) *exec.Cmd {
	t.Helper()
	c := exec.Command("g2g", args...)
	startOnTerminal(t, term, tmp, c)
	return c
}

// startOnTerminal starts c in a new session on a terminal, with tmp as its TMPDIR.
func startOnTerminal(t *testing.T, term *ptytest.Terminal, tmp string, c *exec.Cmd) {
	t.Helper()
	c.Env = append(os.Environ(), "TMPDIR="+tmp, "TERM=xterm-256color")
	c.Stdin, c.Stdout, c.Stderr = term.Inner, term.Inner, term.Inner
	c.SysProcAttr = term.Attach()
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Process.Kill() })
}

// In the demo, a key acts on the selected node and shows the equivalent command. Ctrl-C ends the demo, in the dashboard or during
// startup. It leaves no temporary files, and restores the terminal's mode.
func TestDemoOnATerminal(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	tmp := testenv.ShortTempDir(t)
	for _, c := range []struct {
		nodes, until, keys, then string
		exit                     int
	}{
		// Ctrl-C in the dashboard, after the key C has cut off the selected node.
		{"3", "2 peers alive", "C", `done: g2g demo cut node-[23] --dir`, cli.ExitDone},
		// Ctrl-C during startup.
		{"8", `node \d+ of|alive`, "", "", cli.ExitDone},
	} {
		term := ptytest.Open(t, 120, 36)
		before := term.Mode()
		demo := onTerminal(t, term, tmp, "demo", "--nodes", c.nodes, "--regions", "2")
		term.Until(c.until, terminalTime)
		if c.keys != "" {
			term.Type(c.keys)
			term.Until(c.then, terminalTime)
		}
		term.Type("\x03") // Ctrl-C
		_ = demo.Wait()
		if code := demo.ProcessState.ExitCode(); code != c.exit {
			t.Errorf("after Ctrl-C: exit %d, want %d", code, c.exit)
		}
		if left, err := filepath.Glob(filepath.Join(tmp, "*")); err != nil || len(left) > 0 {
			t.Errorf("left behind: %q", left)
		}
		if term.Mode() != before {
			t.Error("the terminal's mode was not restored")
		}
	}
}

// Ctrl-Z returns to the shell, also from a prompt, and fg redraws the dashboard as it was.
func TestDashboardSuspends(t *testing.T) {
	parallel(t)
	term := ptytest.Open(t, 120, 36)
	// The option -m turns on job control. The shell continues its script when the dashboard stops.
	script := `g2g top --mouse --replay "$0"; echo "back in the shell"; read line; fg`
	shell := exec.Command("sh", "-m", "-c", script, recordingOfHealthyNetwork)
	startOnTerminal(t, term, t.TempDir(), shell)
	term.Until("peers alive", terminalTime)
	term.Type("/\x1b[200~kept\x1b[201~") // as a paste, or the key and the text would arrive as one
	term.Until("kept", terminalTime)

	term.Type("\x1a")                                                 // Ctrl-Z
	term.Until(`\x1b\[\?1049l(?s:.*)back in the shell`, terminalTime) // it has left the alternate screen
	term.Type("\n")
	term.Until(`\x1b\[\?1002h(?s:.*)kept|kept(?s:.*)\x1b\[\?1002h`, terminalTime) // the prompt and the mouse are back

	term.Type("\r")
	term.Until("help", terminalTime)
	term.Type("q")
	if err := shell.Wait(); err != nil {
		t.Errorf("the dashboard ended with %v", err)
	}
}

// A suspended dashboard ends when its job is killed, without being brought to the foreground.
func TestSuspendedDashboardCanBeKilled(t *testing.T) {
	parallel(t)
	term := ptytest.Open(t, 120, 36)
	script := `g2g top --replay "$0"; kill %1; bg; wait %1; echo "it ended with $?"`
	shell := exec.Command("sh", "-m", "-c", script, recordingOfHealthyNetwork)
	startOnTerminal(t, term, t.TempDir(), shell)
	term.Until("peers alive", terminalTime)
	term.Type("\x1a") // Ctrl-Z
	term.Until(`it ended with 130`, terminalTime)
	_ = shell.Wait()
}

// Without a shell that could continue it, a process cannot be suspended. The dashboard then returns by itself.
func TestDashboardSurvivesCtrlZWithoutAShell(t *testing.T) {
	parallel(t)
	term := ptytest.Open(t, 120, 36)
	top := onTerminal(t, term, t.TempDir(), "top", "--replay", recordingOfHealthyNetwork)
	term.Until("peers alive", terminalTime)
	term.Type("\x1a") // Ctrl-Z
	term.Until(`\x1b\[\?1049h(?s:.*)g2g top`, terminalTime)
	term.Type("q")
	if err := top.Wait(); err != nil {
		t.Errorf("the dashboard ended with %v", err)
	}
}

// When a real node dies, the dashboard keeps running and shows the age of its data. It resumes when the node is back.
func TestTopOutlivesItsNode(t *testing.T) {
	parallel(t)
	k := &killer{t: t}
	dir := filepath.Join(testenv.ShortTempDir(t), "n")
	k.must("init", "--dir", dir, "--name", "n", "--listen", "127.0.0.1:0", "--register", "127.0.0.1:0")
	node, _ := k.start(dir)
	term := ptytest.Open(t, 120, 36)
	top := onTerminal(t, term, t.TempDir(), "top", "--dir", dir)
	term.Until("● live 1s", terminalTime)
	_ = node.Process.Kill()
	_ = node.Wait()
	term.Until(`✗ NODE UNREACHABLE, data \d+s old, attempt \d+ in \d+s`, terminalTime)
	node, _ = k.start(dir)
	term.Type("r") // reconnect now, because the next attempt may be seconds away
	term.Until("● live 1s", terminalTime)
	term.Type("q")
	if err := top.Wait(); err != nil {
		t.Errorf("the dashboard ended with %v", err)
	}
	_ = node.Process.Kill()
	_ = node.Wait()
}

// On a terminal, evict asks for the peer's name. A wrong name or Ctrl-C changes nothing.
func TestEvictAsksForTheName(t *testing.T) {
	parallel(t)
	fakeNode := clitest.ServeEvictor(t, &adminpb.EvictResponse{})
	for _, c := range []struct {
		typed, then string
		code, calls int
	}{
		{"node-b\n", `"node-b" does not match "node-c"`, cli.ExitUsage, 0},
		{"\x03", "interrupted", cli.ExitInterrupted, 0},
		{"node-c\n", "evicted node-c", cli.ExitDone, 1},
	} {
		term := ptytest.Open(t, 120, 36)
		evict := onTerminal(t, term, t.TempDir(), "evict", "node-c", "--dir", fakeNode.Dir)
		term.Until("Type node-c to confirm the eviction: ", terminalTime)
		term.Type(c.typed)
		term.Until(c.then, terminalTime)
		_ = evict.Wait()
		if code := evict.ProcessState.ExitCode(); code != c.code || int(fakeNode.Changes.Load()) != c.calls {
			t.Errorf("typed %q: got exit %d and %d changes, want %d and %d", c.typed, code, int(fakeNode.Changes.Load()), c.code, c.calls)
		}
	}
}

// On a terminal, g2g init shows the first tokens with -o wide. In the default table, its closing message directly follows the
// last file, with no tokens in between.
func TestInitShowsTokensOnlyOnRequest(t *testing.T) {
	parallel(t)
	for format, want := range map[string]string{"table": `state\.db\s+g2g: `, "wide": `server token +g2gs1_`} {
		term := ptytest.Open(t, 160, 36)
		c := onTerminal(t, term, t.TempDir(), "init", "--advertise", "192.0.2.7:7401", "-o", format, "--dir", t.TempDir())
		term.Until(want, terminalTime)
		if err := c.Wait(); err != nil {
			t.Error(err)
		}
	}
}

// If standard output receives the founder key, the table goes to standard error. A terminal there gets no tokens either.
func TestInitHidesTokensBesideAPipedKey(t *testing.T) {
	parallel(t)
	term := ptytest.Open(t, 160, 36)
	c := exec.Command("g2g", "init", "--advertise", "192.0.2.7:7401", "--founder-key-out", "-", "--dir", t.TempDir())
	c.Stderr = term.Inner
	if err := c.Run(); err != nil {
		t.Error(err)
	}
	term.Until(`state\.db\s+g2g: created a network`, terminalTime)
}

// On a terminal, vouch lists the affected members and prompts, even with --quiet.
func TestVouchAsksAfterThePreview(t *testing.T) {
	parallel(t)
	fakeNode := clitest.ServeEvictor(t, &adminpb.EvictResponse{Members: []*adminpb.Admission{{Name: "child", Action: "reinstate"}}})
	// The index is the expected number of changes: none after Enter, and one after "y".
	for wantChanges, typed := range []string{"\n", "y\n"} {
		term := ptytest.Open(t, 120, 36)
		vouch := onTerminal(t, term, t.TempDir(), "vouch", "node-h", "-q", "--dir", fakeNode.Dir)
		term.Until(`(?s)reinstate +child.*Reinstate node-h\? \[y/N\] `, terminalTime)
		term.Type(typed)
		if err := vouch.Wait(); (err == nil) != (wantChanges == 1) || int(fakeNode.Changes.Load()) != wantChanges {
			t.Errorf("typed %q: got %v and %d changes, want %d", typed, err, int(fakeNode.Changes.Load()), wantChanges)
		}
	}
}

// A command must not query the terminal, because waiting for the answer would swallow the next line of a pasted procedure.
func TestCommandLeavesPastedInputAlone(t *testing.T) {
	parallel(t)
	for _, setup := range []string{"unset TERM", "export TERM=xterm"} {
		term := ptytest.Open(t, 120, 36)
		term.Type("next\n")
		c := exec.Command("sh", "-c", setup+`; unset CI; g2g version; read line; echo "got $line"`) // CI disables the query
		c.Stdin, c.Stdout, c.Stderr = term.Inner, term.Inner, term.Inner
		c.SysProcAttr = term.Attach()
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Process.Kill() })
		term.Until("got next", clitest.Timeout)
		_ = c.Wait()
	}
}
