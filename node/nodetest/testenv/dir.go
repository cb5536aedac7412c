package testenv

import (
	"os"
	"runtime"
	"testing"
)

// ShortTempDir is like t.TempDir, but the path is short enough to hold a Unix socket, whose path is
// limited to 103 bytes on macOS. It omits the test's name and avoids TMPDIR, which takes up half of
// that limit on macOS.
func ShortTempDir(t testing.TB) string {
	t.Helper()
	parent := "/tmp"
	if runtime.GOOS == "windows" {
		parent = "" // the user's own temporary directory
	}
	dir, err := os.MkdirTemp(parent, "g2g-t-") //nolint:usetesting // t.TempDir is too long
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}
