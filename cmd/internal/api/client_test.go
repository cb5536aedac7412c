package api

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
)

// A node that does not answer is distinguished from one that is not running.
func TestNodeThatDoesNotAnswer(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{Hangs: true})
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	node, err := Dial(t.Context(), f.Dir)
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	_, err = node.Snapshot(ctx)
	if failure := cli.Explain(err); failure.Code != cli.ExitUnreachable || !strings.Contains(failure.Error(), "timed out waiting for the node") || failure.Hint == "" {
		t.Errorf("hung node: got %v, exit %d, hint %q; want a timeout with a hint and exit %d",
			err, failure.Code, failure.Hint, cli.ExitUnreachable)
	}

	// The same distinction applies to the errors of dialing the socket.
	if failure := cli.Explain(noNode(t.Context(), "d", &net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded})); !strings.Contains(failure.Error(), "timed out waiting for the node") {
		t.Errorf("dial timeout: got %v, want a timeout message", &failure)
	}
	if failure := cli.Explain(noNode(t.Context(), "d", &net.OpError{Op: "dial", Err: syscall.ENOENT})); !errors.Is(failure.Why, ErrNoNode) {
		t.Errorf("missing socket: got %v, want %v", &failure, ErrNoNode)
	}
}
