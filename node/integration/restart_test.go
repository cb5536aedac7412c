package integration

import (
	"context"
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/restart"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/view"
)

// A readyProgram stands for g2g serve with a binary that passes every check.
type readyProgram struct {
	restart.Program
}

func (readyProgram) Inherited() []sockets.HandoverItem { return nil }

func (readyProgram) CheckRestart(context.Context) (id, path string, err error) {
	return "id", "g2g", nil
}

func (tn *testNode) restartInPlace() error {
	_, err := tn.parts.Restarter.Restart()
	return err
}

// A node whose disk is full enforces removals that it cannot save, and the next program would not know them.
func TestRestartRefusesToLoseUnsavedState(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		removed := nw.joinServer(1, founder)
		n := nw.joinServer(2, founder, func(tn *testNode) {
			tn.editOptions = func(o *instance.Options) { o.Program = readyProgram{} }
		})
		nw.settle()

		full, undo := n.injectFullDisk(syscall.ENOSPC)
		defer undo()
		full.Store(true)
		expectUnconfirmed(t, founder.Evict(nw.t.Context(), removed.ID(), ""))
		nw.untilListedAs(view.Evicted, removed.ID(), n)
		if err := n.restartInPlace(); !errors.Is(err, node.ErrNoRoom) {
			t.Errorf("got %v, want a refusal because of the disk", err)
		}

		nw.settle()
		if n.parts.Loop.Life.StopRequested.Reached() {
			t.Error("the node has stopped")
		}
		full.Store(false)
	})
}

func TestEmbeddedNodeCannotRestart(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		expectErrorContains(t, nw.startFounder().restartInPlace(), "restart that program")
	})
}
