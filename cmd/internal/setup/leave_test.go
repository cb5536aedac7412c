package setup

import (
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/store"
)

// lock holds the data directory as a running node does.
func lock(t *testing.T, dir string) *store.Dir {
	t.Helper()
	if err := store.Create(dir); err != nil {
		t.Fatal(err)
	}
	held, err := store.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = held.Close() })
	return held
}

func TestLeaveWaitsForTheDataDirectory(t *testing.T) {
	dir := t.TempDir()
	held := lock(t, dir)
	if released(t.Context(), dir) {
		t.Error("a directory that the exiting node still holds counts as released")
	}
	if err := held.Close(); err != nil {
		t.Fatal(err)
	}
	if !released(t.Context(), dir) {
		t.Error("an unlocked directory does not count as released")
	}
}

func TestLeaveDoesNotWaitForARestartedNode(t *testing.T) {
	restarted := clitest.ServeFake(t, &clitest.FakeNode{})
	lock(t, restarted.Dir)
	if !released(t.Context(), restarted.Dir) {
		t.Error("a directory that a restarted node holds does not count as released")
	}
}
