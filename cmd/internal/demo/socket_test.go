package demo

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// openSocket creates dir and opens a demo's control socket in it.
func openSocket(t *testing.T, dir string) net.Listener {
	t.Helper()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	l, err := listenIn(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// findSocket ignores the socket of a killed demo, finds a single running demo, and refuses to choose between two.
func TestFindSocketCountsOnlyRunningDemos(t *testing.T) {
	temporary := testenv.ShortTempDir(t)
	t.Setenv("TMPDIR", temporary)
	t.Setenv("TMP", temporary)

	// A killed demo leaves a socket file on which nothing listens.
	killed := openSocket(t, filepath.Join(temporary, temporaryPrefix+"killed")).(*net.UnixListener)
	killed.SetUnlinkOnClose(false)
	_ = killed.Close()
	if path, err := findSocket(t.Context(), &cli.App{}); err == nil {
		t.Errorf("found %s, although its demo was killed", path)
	}

	// This name is too long for a socket on every system, so the demo uses its fallback socket.
	running := openSocket(t, filepath.Join(temporary, temporaryPrefix+strings.Repeat("x", 110)))
	if path, err := findSocket(t.Context(), &cli.App{}); err != nil || path != running.Addr().String() {
		t.Errorf("got %q, %v; want the running demo's socket %s", path, err, running.Addr())
	}

	openSocket(t, filepath.Join(temporary, temporaryPrefix+"second"))
	if _, err := findSocket(t.Context(), &cli.App{}); err == nil || !strings.Contains(err.Error(), "2 demos are running") {
		t.Errorf("got error %v, want one that counts 2 demos", err)
	}
}
