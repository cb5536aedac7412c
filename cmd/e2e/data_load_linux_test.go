package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/tui/ptytest"
)

// On a terminal, a replacement that changes the dimension needs confirmation, also if the data
// comes from a pipe.
func TestReplaceAsksBeforeChangingTheDimension(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	k := &killer{t: t}
	tmp := testenv.ShortTempDir(t)
	dir := filepath.Join(tmp, "n")
	k.must("init", "--dir", dir, "--name", "n", "--listen", "127.0.0.1:0", "--register", "127.0.0.1:0")
	// The old sample has 2 dimensions, and the new one has 3.
	const before, after = "0.5,1\n", "0.5,1,2\n"
	for name, text := range map[string]string{"old.csv": before, "new.csv": after} {
		if err := os.WriteFile(filepath.Join(tmp, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const named, piped = "exec g2g data load --dir n --replace new.csv", "cat new.csv | g2g data load --dir n --replace -"
	for _, c := range []struct {
		command, typed string
		code           int
		stored         string
	}{
		{named, "\n", cli.ExitUsage, before},
		{named, "\x03", cli.ExitInterrupted, before},
		{named, "y\n", cli.ExitDone, after},
		{named + " --yes", "", cli.ExitDone, after},
		{named + " --dry-run", "", cli.ExitDone, before},
		{piped, "n\n", cli.ExitUsage, before},
		{piped, "yes\n", cli.ExitDone, after},
	} {
		k.must("data", "load", "--dir", dir, "--replace", filepath.Join(tmp, "old.csv"))
		// Each case starts from the old sample, and types its answer if it expects a prompt.
		term := ptytest.Open(t, 160, 36)
		load := exec.Command("sh", "-c", c.command)
		load.Dir, load.SysProcAttr = tmp, term.Attach()
		load.Stdin, load.Stdout, load.Stderr = term.Inner, term.Inner, term.Inner
		if err := load.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = load.Process.Kill() })
		if c.typed == "" {
			term.Until(`(?s)from 2 to 3.*(1 sample added|would store)`, terminalTime)
		} else {
			term.Until(`(?s)from 2 to 3.*Replace the stored samples\? \[y/N\] `, terminalTime)
			term.Type(c.typed)
		}
		_ = load.Wait()
		stored, err := exec.Command("g2g", "data", "sample", "--dir", dir).Output()
		if code := load.ProcessState.ExitCode(); err != nil || code != c.code || string(stored) != c.stored {
			t.Errorf("%s, answer %q: got exit %d and samples %q (%v), want exit %d and %q",
				c.command, c.typed, code, stored, err, c.code, c.stored)
		}
	}
}
