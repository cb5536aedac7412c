//go:build unix

package sockets

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A forward's Unix socket replaces a stale socket, but not a live one, an empty file or a link. It has mode 0600 before
// it accepts connections, which keeps other local users out.
func TestForwardSocketReplacesOnlyAStaleOne(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0)) // so that the socket's mode cannot come from the umask
	t.Chdir(t.TempDir())
	testutil.NoError(t, os.WriteFile("empty", nil, 0o600))
	testutil.NoError(t, os.Symlink("s", "link"))
	l, err := ListenForward("unix:s", nil)
	testutil.NoError(t, err)
	wantMode(t, "s", 0o600)
	wantRefused := func(name string) {
		t.Helper()
		_, err := ListenForward("unix:"+name, nil)
		if _, statErr := os.Lstat(name); err == nil || statErr != nil {
			t.Errorf("%s was replaced: %v, %v", name, err, statErr)
		}
	}
	wantRefused("s") // it is still being served
	abandon(t, l)    // from here on, "s" is stale
	wantRefused("empty")
	wantRefused("link")
	l, err = ListenForward("unix:s", nil)
	testutil.NoError(t, err)

	// A file that has taken the socket's place is neither changed nor removed.
	testutil.NoError(t, os.Rename("empty", "s"))
	if l.(*unixListener).Chmod("0666") == nil {
		t.Error("Chmod succeeded on a file that replaced the socket")
	}
	testutil.NoError(t, l.Close())
	wantMode(t, "s", 0o600)
}

// A route must not lead to the admin socket, even before the socket exists or through a link. The node therefore
// compares the files again before each connection.
func TestAdminSocketIsRefusedAsBackend(t *testing.T) {
	dir := testenv.ShortTempDir(t)
	check := func(path string) error { return CheckBackends(dir, config.Rule{Address: "unix:" + path}) }
	if check(AdminPath(dir)) == nil {
		t.Error("accepted the socket of a stopped node")
	}
	l, path, err := ListenAdmin(dir)
	testutil.NoError(t, err)
	defer l.Close()
	link := filepath.Join(dir, "link")
	testutil.NoError(t, check(link)) // the link does not exist yet
	testutil.NoError(t, os.Symlink(path, link))
	if check(link) == nil {
		t.Error("accepted a link to the socket")
	}
}
