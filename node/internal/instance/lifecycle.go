package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/network"
)

// run runs the node until it stops, and then closes the data directory. [Instance.Close] returns its error.
func (n *Instance) run() {
	if !n.Life.Begin() { // Close has been called first, and completes the shutdown
		return
	}

	err := n.serveUntilStopped()
	if err != nil {
		err = fmt.Errorf("run node: %w", err)
	}

	saved := err == nil
	closeDir := func() error {
		n.Loop.Wait()
		return n.closeDir(saved)
	}
	if errors.Is(err, core.ErrFlushTimeout) {
		// The final write is still in progress. closeDir waits for it, which run must not do.
		n.Restarter.Cancel()
		go func() { _ = closeDir() }()
	} else {
		err = errors.Join(err, closeDir())
	}

	n.Life.Finish(err)
}

// closeDir closes the data directory. After a stop for a restart, it hands its lock and the node's sockets to the program.
func (n *Instance) closeDir(saved bool) error {
	if !n.Restarter.Begun() {
		n.Restarter.Finish(nil, saved)
		return n.Dir.Close()
	}
	lock, err := n.Dir.CloseLocked()
	n.Restarter.Finish(lock, saved)
	return err
}

// serveUntilStopped opens the ports, runs the event loop until the node stops, and closes the ports.
func (n *Instance) serveUntilStopped() error {
	adminSocket, err := n.openAdmin()
	if err == nil {
		err = n.Services.OpenForwards(n.startIfMember)
	}
	n.opt.inherited.Sockets.CloseUnused()

	switch {
	case err == nil:
		n.Life.MarkReady()
		n.serveAdmin(adminSocket)
		n.Loop.Run()
	case adminSocket != nil:
		_ = adminSocket.Close()
	}

	n.Life.MarkStopping()
	var drainErr error
	n.Loop.RunJobsDuring(func() { // the handlers of the remaining calls may need the loop
		if n.Restarter.Begun() {
			n.pause()
		} else {
			drainErr = n.drain()
		}
	})
	flushErr := n.Loop.FinalFlush()
	n.Life.MarkStopped()
	n.shutdown()
	return errors.Join(cmp.Or(err, n.Loop.Err()), drainErr, flushErr)
}

// shutdown closes the subsystems, the connections to peers and the event log, and finally the admin socket.
func (n *Instance) shutdown() {
	n.Dir.Samples().Interrupt() // first, so that the command that waits for a change still gets its result
	n.Services.Close()
	n.Relays.Close()
	if m := n.Self.Member(); m != nil {
		m.Close()
	}
	n.Dialer.Close()
	n.Events.Trail.Close()
	n.Events.Ring.Close() // ends the event streams
	n.Life.AwaitHolds()   // before the admin socket closes, because g2g leave takes that as the end

	switch {
	case n.adminServer == nil:
	case n.Restarter.Begun(): // the commands have ended, and the peers are waiting
		network.CloseServerSoon(n.adminServer)
	default:
		network.CloseServer(n.adminServer)
	}
}

// Close shuts the node down gracefully, and returns the error that stopped it, if any.
func (n *Instance) Close() error {
	n.quit()
	return n.Life.Wait()
}

// errCrashed is the error of a node that a test has crashed.
var errCrashed = fmt.Errorf("the test has crashed the node: %w", core.ErrStopped)

// Crash stops a member as if its process had been killed: its connections break, and no peer is told. It returns once the
// data directory is closed.
func (n *Instance) Crash() {
	impatient := *n.Settings()
	impatient.Stop.Timeout = 0
	n.cfg.Store(&impatient)

	n.ports.CloseListeners() // first, or a peer would connect again
	n.Self.Member().Close()
	n.Loop.Fail(errCrashed)
	<-n.Life.Done
}

// Leave starts the same shutdown as Close, but returns once the node has notified its peers.
func (n *Instance) Leave(ctx context.Context) error {
	n.quit()
	select {
	case <-n.Life.Stopping:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// quit asks the node to stop. If the node never ran, quit also closes it.
func (n *Instance) quit() {
	n.Restarter.Cancel()
	n.Life.RequestStop()
	if !n.Life.Begin() { // run or an earlier quit completes the shutdown
		return
	}
	n.Life.MarkStopping()
	n.Life.MarkStopped()
	n.Events.Ring.Close()
	n.opt.inherited.Sockets.CloseUnused()
	n.Life.Finish(n.Dir.Close())
}
