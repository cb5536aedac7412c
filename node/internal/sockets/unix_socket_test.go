package sockets

import (
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

func wantMode(t *testing.T, path string, want fs.FileMode) {
	t.Helper()
	info, err := os.Lstat(path)
	testutil.NoError(t, err)
	if runtime.GOOS != "windows" && info.Mode().Perm() != want {
		t.Errorf("%s has mode %o, want %o", path, info.Mode().Perm(), want)
	}
}

func wantGone(t *testing.T, paths ...string) {
	t.Helper()
	for _, path := range paths {
		if _, err := os.Lstat(path); err == nil {
			t.Errorf("%s still exists", path)
		}
	}
}

// wantError checks that ListenAdmin returned only an error, with exactly the given text.
func wantError(t *testing.T, l net.Listener, path string, err error, want string) {
	t.Helper()
	if l != nil || path != "" {
		t.Errorf("got the values %v and %q with an error, want none", l, path)
	}
	if err == nil || err.Error() != want {
		t.Errorf("got error\n\t%v, want\n\t%s", err, want)
	}
}

// isListening reports whether the socket at path accepts a connection.
func isListening(path string) bool {
	conn, err := net.Dial("unix", path)
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}

// Listen creates a private socket at AdminPath, and Close removes it.
func TestListen(t *testing.T) {
	dir := testenv.ShortTempDir(t)
	path := filepath.Join(dir, "admin.sock")
	if got := AdminPath(dir); got != path {
		t.Errorf("SocketPath before Listen: got %q, want %q", got, path)
	}
	l, got, err := ListenAdmin(dir)
	testutil.NoError(t, err)
	if got != path || AdminPath(dir) != path || !isListening(path) {
		t.Errorf("Listen returned %q and SocketPath %q, want a working socket at %q", got, AdminPath(dir), path)
	}
	wantMode(t, path, 0o600)
	testutil.NoError(t, l.Close())
	wantGone(t, path, filepath.Join(dir, "admin.path"))
}

// A second ListenAdmin fails and leaves the first socket working, both in the data directory and at a fallback path.
func TestListenTwice(t *testing.T) {
	for _, dir := range []string{testenv.ShortTempDir(t), longDir(t)} {
		l, path, err := ListenAdmin(dir)
		testutil.NoError(t, err)
		second, none, err := ListenAdmin(dir)
		wantError(t, second, none, err, fmt.Sprintf("open the admin socket: another process is already listening on %q", path))
		if !isListening(path) || AdminPath(dir) != path {
			t.Error("the first listener no longer accepts connections")
		}
		testutil.NoError(t, l.Close())
	}
}

// abandon leaves a stale socket file in place of l, as a killed process does.
func abandon(t *testing.T, l net.Listener) {
	t.Helper()
	if short, ok := l.(*shortListener); ok {
		l = short.Listener
	}
	path := l.Addr().String()
	testutil.NoError(t, l.Close())
	stale, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
	testutil.NoError(t, err)
	stale.SetUnlinkOnClose(false)
	testutil.NoError(t, stale.Close())
}

// Listen replaces a stale socket, both in the data directory and at a fallback path.
func TestListenAfterADeadProcess(t *testing.T) {
	for _, dir := range []string{testenv.ShortTempDir(t), longDir(t)} {
		l, old, err := ListenAdmin(dir)
		testutil.NoError(t, err)
		abandon(t, l)
		if _, err := os.Lstat(old); err != nil || isListening(old) {
			t.Fatalf("setup left no stale socket: %v", err)
		}
		l, path, err := ListenAdmin(dir)
		testutil.NoError(t, err)
		if !isListening(path) || AdminPath(dir) != path {
			t.Errorf("the new socket %q does not accept connections, or SocketPath does not find it", path)
		}
		if path != old { // a fallback socket gets a new temporary directory
			wantGone(t, old, filepath.Dir(old))
		}
		testutil.NoError(t, l.Close())
	}
}

func TestListenDoesNotReplaceARegularFile(t *testing.T) {
	dir := testenv.ShortTempDir(t)
	path := filepath.Join(dir, "admin.sock")
	testutil.NoError(t, os.WriteFile(path, []byte("precious"), 0o600))
	l, none, err := ListenAdmin(dir)
	wantError(t, l, none, err, fmt.Sprintf("open the admin socket: %q already exists and is not a socket", path))
	if b, _ := os.ReadFile(path); string(b) != "precious" {
		t.Errorf("the file holds %q, want it unchanged", b)
	}
}

func TestListenFailsWithoutTheDirectory(t *testing.T) {
	if l, path, err := ListenAdmin(filepath.Join(testenv.ShortTempDir(t), "none")); err == nil || l != nil || path != "" {
		t.Errorf("Listen returned %q, want only an error", path)
	}
}

// longDir returns a data directory whose socket path is one byte too long, and points TMPDIR at a new directory.
func longDir(t *testing.T) string {
	t.Helper()
	t.Setenv("TMPDIR", testenv.ShortTempDir(t))
	t.Setenv("TMP", os.Getenv("TMPDIR"))
	base := testenv.ShortTempDir(t)
	dir := filepath.Join(base, strings.Repeat("x", maxSocketPath+1-len(base)-len("//admin.sock")))
	testutil.NoError(t, os.Mkdir(dir, 0o700))
	if got := len(filepath.Join(dir, socketFile)); got != maxSocketPath+1 {
		t.Fatalf("the socket path has %d bytes, want %d", got, maxSocketPath+1)
	}
	return dir
}

// If the socket path would be too long, the socket goes in a private temporary directory, and admin.path points to it.
func TestListenWithALongPath(t *testing.T) {
	dir := longDir(t)
	l, path, err := ListenAdmin(dir)
	testutil.NoError(t, err)
	if len(path) > maxSocketPath || !strings.HasPrefix(path, os.Getenv("TMPDIR")) || AdminPath(dir) != path || !isListening(path) {
		t.Errorf("Listen returned %q and SocketPath %q, want one working socket below TMPDIR", path, AdminPath(dir))
	}
	wantMode(t, path, 0o600)
	wantMode(t, filepath.Dir(path), 0o700)
	wantMode(t, filepath.Join(dir, "admin.path"), 0o600)
	t.Chdir(filepath.Dir(dir))
	if got := AdminPath(filepath.Base(dir)); got != path {
		t.Errorf("SocketPath of the relative directory: got %q, want %q", got, path)
	}
	testutil.NoError(t, l.Close())
	_ = l.Close() // a second call is harmless
	wantGone(t, path, filepath.Dir(path), filepath.Join(dir, "admin.path"))
	if got := AdminPath(dir); got != filepath.Join(dir, "admin.sock") {
		t.Errorf("SocketPath after Close: got %q, want admin.sock in the data directory", got)
	}
}

// A socket path of exactly maxSocketPath bytes needs no fallback.
func TestListenWithTheLongestPath(t *testing.T) {
	dir := longDir(t)
	shorter := dir[:len(dir)-1]
	testutil.NoError(t, os.Rename(dir, shorter))
	l, path, err := ListenAdmin(shorter)
	testutil.NoError(t, err)
	if path != filepath.Join(shorter, "admin.sock") || !isListening(path) {
		t.Errorf("Listen returned %q, want a working socket in the data directory", path)
	}
	testutil.NoError(t, l.Close())
}

// If neither the data directory nor TMPDIR can hold the socket, it goes in a private directory below /tmp.
func TestListenFallsBackFromAnUnusableTMPDIR(t *testing.T) {
	dir := longDir(t)
	for name, temporary := range map[string]string{"too long": dir, "missing": filepath.Join(testenv.ShortTempDir(t), "none")} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("TMPDIR", temporary)
			t.Setenv("TMP", temporary)
			l, path, err := ListenAdmin(dir)
			if runtime.GOOS == "windows" { // it has no /tmp
				if err == nil {
					t.Fatalf("Listen opened %s, want an error", path)
				}
				return
			}
			testutil.NoError(t, err)
			if !strings.HasPrefix(path, "/tmp/g2g-") || AdminPath(dir) != path || !isListening(path) {
				t.Errorf("Listen opened %q and SocketPath is %q, want one working socket below /tmp", path, AdminPath(dir))
			}
			wantMode(t, filepath.Dir(path), 0o700)
			wantMode(t, path, 0o600)

			testutil.NoError(t, l.Close())
			wantGone(t, filepath.Dir(path))
			if left := testutil.Must(os.ReadDir(dir)); len(left) > 0 {
				t.Errorf("Close left %v in the data directory", left)
			}
		})
	}
}

// A node dies with a fallback socket, and its data directory moves to a short path. Listen then opens the socket
// in the data directory, and removes the old socket and the pointer file.
func TestListenAfterTheDirectoryMoved(t *testing.T) {
	dir := longDir(t)
	l, old, err := ListenAdmin(dir)
	testutil.NoError(t, err)
	abandon(t, l)
	moved := filepath.Join(testenv.ShortTempDir(t), "m")
	testutil.NoError(t, os.Rename(dir, moved))
	l, path, err := ListenAdmin(moved)
	testutil.NoError(t, err)
	if path != filepath.Join(moved, "admin.sock") || AdminPath(moved) != path {
		t.Errorf("Listen returned %q and SocketPath %q, want admin.sock in the moved directory", path, AdminPath(moved))
	}
	wantGone(t, old, filepath.Join(moved, "admin.path"))
	testutil.NoError(t, l.Close())
}

// admin.path is followed only to a directory that no other user can have created, because clients send tokens to the
// socket.
func TestUnsafeSocketPointersAreIgnored(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("temporary directories are private to each user")
	}
	dir, elsewhere := testenv.ShortTempDir(t), testenv.ShortTempDir(t)
	privateDir := filepath.Join(elsewhere, "g2g-1")
	openDir := filepath.Join(elsewhere, "g2g-2")
	file := filepath.Join(elsewhere, "g2g-3")
	link := filepath.Join(elsewhere, "g2g-4")
	misnamedDir := filepath.Join(elsewhere, "other")
	testutil.NoError(t, os.Mkdir(privateDir, 0o700))
	testutil.NoError(t, os.Mkdir(misnamedDir, 0o700))
	testutil.NoError(t, os.Mkdir(openDir, 0o700))
	testutil.NoError(t, os.Chmod(openDir, 0o755))
	testutil.NoError(t, os.WriteFile(file, nil, 0o600))
	testutil.NoError(t, os.Symlink(privateDir, link))
	pointerTo := func(parent string) string { return filepath.Join(parent, "admin.sock") + "\n" }
	for _, c := range []struct {
		name, text string
		followed   bool
	}{
		{"good", pointerTo(privateDir), true},
		{"empty", "", false},
		{"relative", "g2g-1/admin.sock", false},
		{"wrong file name", filepath.Join(privateDir, "passwd"), false},
		{"wrong directory name", pointerTo(misnamedDir), false},
		{"open to others", pointerTo(openDir), false},
		{"a file", pointerTo(file), false},
		{"a link", pointerTo(link), false},
		{"deleted", pointerTo(filepath.Join(elsewhere, "g2g-5")), false},
		{"too long", pointerTo(filepath.Join("/"+strings.Repeat("x", 200), "g2g-1")), false},
	} {
		t.Run(c.name, func(t *testing.T) {
			pointer := filepath.Join(dir, "admin.path")
			testutil.NoError(t, os.WriteFile(pointer, []byte(c.text), 0o600))
			want := filepath.Join(dir, "admin.sock")
			if c.followed {
				want = strings.TrimSpace(c.text)
			}
			if got := AdminPath(dir); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
			l, _, err := ListenAdmin(dir) // removes the pointer file, whether or not it was followed
			testutil.NoError(t, err)
			wantGone(t, pointer)
			testutil.NoError(t, l.Close())
		})
	}
	if _, err := os.Lstat(openDir); err != nil {
		t.Error("Listen removed a directory that it did not create")
	}
}
