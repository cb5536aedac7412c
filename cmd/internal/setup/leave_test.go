package setup

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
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

// After the node has closed its admin socket, awaitExit still waits until the data directory is unlocked.
func TestLeaveWaitsForTheDataDirectory(t *testing.T) {
	dir := t.TempDir()
	held := lock(t, dir)
	// An idle connection is like one that the node has closed.
	conn, err := grpc.NewClient("passthrough:///admin", grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	node := &api.Client{Conn: conn, Dir: dir}
	defer node.Close()
	a := cli.NewApp(strings.NewReader(""), io.Discard, io.Discard, nil)
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	if err := awaitExit(ctx, a, node); err == nil {
		t.Error("leave succeeded while the node still held its directory")
	}
	if err := held.Close(); err != nil {
		t.Fatal(err)
	}
	if err := awaitExit(t.Context(), a, node); err != nil {
		t.Errorf("after the node released its directory: %v", err)
	}
}

// A locked directory whose admin socket answers belongs to a restarted node, so the old node has released it.
func TestLeaveDoesNotWaitForARestartedNode(t *testing.T) {
	restarted := clitest.ServeFake(t, &clitest.FakeNode{})
	lock(t, restarted.Dir)
	if !released(t.Context(), restarted.Dir) {
		t.Error("a directory that a restarted node holds does not count as released")
	}
}
