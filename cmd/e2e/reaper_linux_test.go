package e2e

import (
	"bufio"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// As PID 1, a node without handlers also reaps orphans, such as those of an entrypoint script.
func TestServeReapsWithoutHandlers(t *testing.T) {
	parallel(t)
	testenv.NeedRoot(t, "create a PID namespace")
	testenv.NeedPrograms(t, "sh")
	k := &killer{t: t}
	dir := filepath.Join(testenv.ShortTempDir(t), "n")
	k.must("init", "--dir", dir, "--name", "n", "--listen", "127.0.0.1:0", "--register", "127.0.0.1:0")
	// The orphan waits for its input to end, and then prints its process ID outside the namespace.
	node := exec.Command("sh", "-c", `exec 3<&0
		(read -r line <&3; read -r pid rest </proc/self/stat; echo "$pid") &
		exec g2g serve --dir "$0"`, dir)
	node.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID}
	in, inErr := node.StdinPipe()
	out, outErr := node.StdoutPipe()
	if err := errors.Join(inErr, outErr, node.Start()); errors.Is(err, syscall.EPERM) {
		testenv.Missing(t, "cannot create a PID namespace")
	} else if err != nil {
		t.Fatal(err)
	}
	defer k.kill(node)
	lines := bufio.NewScanner(out)
	if !lines.Scan() || !strings.HasPrefix(lines.Text(), "ready ") {
		t.Fatalf("got %q, want the ready line", lines.Text())
	}
	_ = in.Close()
	if !lines.Scan() || lines.Text() == "" {
		t.Fatal("the orphan did not print its process ID")
	}
	// The orphan's entry in /proc disappears once the node has reaped it.
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(clitest.Timeout); time.Now().Before(deadline); <-tick.C {
		if _, err := os.Stat("/proc/" + lines.Text()); err != nil {
			return
		}
	}
	t.Error("the orphan is still a zombie")
}
