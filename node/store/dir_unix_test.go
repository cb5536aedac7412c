//go:build unix

package store

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// isLocked reports whether another process would have to wait for a directory. Unlike Open, it does not wait itself.
func isLocked(path string) bool {
	file := testutil.Must(os.Open(filepath.Join(path, StateFile)))
	defer file.Close()
	return errors.Is(syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK)
}

func TestDirectoryStaysLockedAcrossARestart(t *testing.T) {
	d := populatedDir(t)
	path, before := d.Path(), describeState(d)
	lock := testutil.Must(d.CloseLocked())
	if lock == nil || !isLocked(path) {
		t.Fatal("CloseLocked has released the lock")
	}
	if _, err := d.CloseLocked(); !isLocked(path) {
		t.Fatalf("closing again has released the lock: %v", err)
	}
	if err := d.view(nil); !errors.Is(err, fs.ErrClosed) {
		t.Errorf("a transaction of the closed directory got %v, want fs.ErrClosed", err)
	}

	next, err := OpenLocked(path, lock)
	testutil.NoError(t, err)
	if !isLocked(path) {
		t.Error("OpenLocked has released the lock")
	}
	if got := describeState(next); got != before {
		t.Errorf("got the state\n%s\nwant\n%s", got, before)
	}

	testutil.NoError(t, next.Close())
	if isLocked(path) {
		t.Error("Close has kept the inherited lock")
	}
}
