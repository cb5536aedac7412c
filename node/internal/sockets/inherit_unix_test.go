//go:build unix

package sockets

import (
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// handOver closes l, and returns its socket as the next program finds it.
func handOver(t *testing.T, l net.Listener) net.Listener {
	t.Helper()
	file, err := l.(Inheritable).File()
	testutil.NoError(t, err)
	defer file.Close()
	testutil.NoError(t, l.Close())
	return testutil.Must(net.FileListener(file))
}

// The files of the admin socket outlive every restart, and the last program removes them.
func TestAdminSocketOutlivesRestarts(t *testing.T) {
	for _, dir := range []string{testenv.ShortTempDir(t), longDir(t)} {
		l, path, err := ListenAdmin(dir)
		testutil.NoError(t, err)
		for range 2 {
			inherited := handOver(t, l)
			if AdminPath(dir) != path || !isListening(path) {
				t.Fatalf("%q cannot be found or reached between two programs", path)
			}
			l = testutil.Must(InheritAdmin(inherited, dir))
		}

		testutil.NoError(t, l.Close())
		wantGone(t, path, filepath.Join(dir, pointerFile))
		if socketDir := filepath.Dir(path); socketDir != dir {
			wantGone(t, socketDir)
		}
	}
}

func TestForwardSocketOutlivesARestart(t *testing.T) {
	path := filepath.Join(testenv.ShortTempDir(t), "s")
	l := testutil.Must(ListenForward("unix:"+path, nil))
	l = testutil.Must(InheritUnix(handOver(t, l), path))
	if !isListening(path) {
		t.Error("the inherited socket cannot be reached")
	}
	testutil.NoError(t, l.Close())
	wantGone(t, path)
}

// Nobody can reach a socket whose file was deleted, so the next program must bind it again.
func TestDeletedSocketIsNotInherited(t *testing.T) {
	path := filepath.Join(testenv.ShortTempDir(t), "s")
	l := testutil.Must(ListenForward("unix:"+path, nil))
	inherited := handOver(t, l)
	testutil.NoError(t, os.Remove(path))
	if _, err := InheritUnix(inherited, path); err == nil || inherited.Close() == nil {
		t.Errorf("Inherit: got %v, want an error and a closed listener", err)
	}

	l = testutil.Must(ListenForward("unix:"+path, nil))
	defer l.Close()
	testutil.NoError(t, os.Remove(path))
	if _, err := l.(Inheritable).File(); err == nil {
		t.Error("File has handed over a deleted socket")
	}
}
