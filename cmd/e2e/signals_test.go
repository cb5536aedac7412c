package e2e

import (
	"bufio"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A node keeps running, and keeps reloading, after the readers of its stdout and stderr have exited, as when `logger` restarts.
func TestServeOutlivesItsReaders(t *testing.T) {
	parallel(t)
	if runtime.GOOS == "windows" {
		t.Skip("no SIGHUP")
	}
	k := &killer{t: t}
	dir := filepath.Join(testenv.ShortTempDir(t), "n")
	k.must("init", "--dir", dir, "--name", "n", "--listen", "127.0.0.1:0", "--register", "127.0.0.1:0")
	node := exec.Command("g2g", "serve", "--dir", dir)
	out, outErr := node.StdoutPipe()
	log, logErr := node.StderrPipe()
	if outErr != nil || logErr != nil {
		t.Fatal(outErr, logErr)
	}
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	defer k.kill(node)
	if line, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatalf("read the ready line: got %q, %v", line, err)
	}
	_, _ = out.Close(), log.Close()
	for _, name := range []string{"one", "two"} { // the second reload shows that the node survived logging the first
		if err := clitest.WriteFile(dir, config.FileName, "name = \""+name+"\"\n"); err != nil {
			t.Fatal(err)
		}
		if err := node.Process.Signal(syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		// Poll until the node reports its new name.
		for seen := ""; !strings.Contains(seen, `"name": "`+name+`"`); {
			var code int
			if seen, _, code = runG2G("status", "--dir", dir, "-o", "json"); code != cli.ExitDone {
				t.Fatalf("the node stopped responding after the reload to the name %q", name)
			}
		}
	}
}
