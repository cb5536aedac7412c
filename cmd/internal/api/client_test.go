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

// A node that is there and does not answer is told from one that is not there.
func TestNodeThatDoesNotAnswer(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{Hangs: true})
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	node, err := Dial(t.Context(), f.Dir)
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	_, err = node.Picture(ctx)
	if told := cli.Explain(err); told.Code != cli.ExitUnreachable || !strings.Contains(told.Error(), "timed out waiting for the node") || told.Hint == "" {
		t.Errorf("told: %v, exit %d, hint %q", err, told.Code, told.Hint)
	}
	if told := cli.Explain(noNode(t.Context(), "d", &net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded})); !strings.Contains(told.Error(), "timed out waiting for the node") {
		t.Errorf("of a socket that does not open in time: %v", &told)
	}
	if told := cli.Explain(noNode(t.Context(), "d", &net.OpError{Op: "dial", Err: syscall.ENOENT})); !errors.Is(told.Why, ErrNoNode) {
		t.Errorf("of no socket: %v", &told)
	}
}
