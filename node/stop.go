package node

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/internal/call/inflight"
	"github.com/g2g-net/g2g/node/internal/subsystem/ports"
)

// drain waits up to stop.timeout for application calls to end, and records what it cuts in n.losses. It stops the
// forwards last, because the handler of a member's call may use them. It returns an error if the timeout may cut off data
// on a connection that the program had already closed, since the program has no other way to learn of that loss.
func (n *Node) drain() error {
	calls := n.services.Calls
	timeout := n.cfg.Load().Stop.Timeout
	// The forwards accept new calls until lingerDeadline at most, so the last call has a tenth of the timeout to finish.
	lingerDeadline := time.Now().Add(timeout - timeout/10)

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var undelivered atomic.Int64
	defer time.AfterFunc(timeout, func() {
		_, closed := calls.Undelivered() // count them before cancel ends them
		undelivered.Store(int64(closed))
		cancel()
	}).Stop()

	abandonedBefore := calls.Abandoned()
	m := n.self.Member()
	if m != nil {
		m.Registry.EndHolds()
		n.loop.Go(func() { n.self.KeepReviewing(ctx) })
	}

	lost := inflight.Losses{Timeout: timeout}
	if m != nil && m.Listening() {
		lost.Calls, lost.Unconfirmed = n.drainInbound(ctx)
	}
	n.replicator.Close(ctx)
	ports.Linger(lingerDeadline, calls.LocalUse)
	ports.Drain(ctx, n.services.Forwards, calls.Forwarded, func() { lost.Calls += calls.CutForwarded() })
	lost.Relayed = n.relays.Hub.Stats().Programs
	abandoned := calls.Abandoned()
	lost.Absent = abandoned.Calls - abandonedBefore.Calls

	n.losses = lost
	n.logLosses()
	if count := undelivered.Load(); count > 0 {
		return fmt.Errorf("stop.timeout (%s) passed before all data was delivered and confirmed; closed connections affected: %d", timeout, count)
	}
	if count := abandoned.Closed - abandonedBefore.Closed; count > 0 {
		return fmt.Errorf("a peer was lost before all data was delivered and confirmed; closed connections affected: %d", count)
	}
	return nil
}

// drainInbound closes the node's ports, and waits for the calls that it serves or relays until ctx ends. It returns the
// result of [inflight.Tracker.CutInbound] for the rest.
func (n *Node) drainInbound(ctx context.Context) (cutCalls, cutUnconfirmed int) {
	calls := n.services.Calls
	unconfirmed := func() int {
		conns, _ := calls.Undelivered()
		return conns
	}
	cut := sync.OnceFunc(func() { cutCalls, cutUnconfirmed = calls.CutInbound() })

	n.services.Routes.Drain()
	var relayDrain sync.WaitGroup
	relayDrain.Go(func() { n.relays.Drain(ctx) })
	n.ports.Drain(ctx, func() int { return calls.Running(inflight.Server) + unconfirmed() }, cut)

	// An unconfirmed connection can outlive its server.
	ports.AwaitNone(ctx, unconfirmed)
	cut()
	relayDrain.Wait()
	return cutCalls, cutUnconfirmed
}

func (n *Node) logLosses() {
	lost := n.losses
	if lost.Calls > 0 {
		n.log.Warn("stop.timeout passed, so the open calls and connections were cut", "calls", lost.Calls, "timeout", lost.Timeout,
			"advice", "raise it for long calls; if these were idle pooled connections, set it to 1s and give the callers' forwards --wait")
	}
	if lost.Unconfirmed > 0 {
		n.log.Warn("stop.timeout passed before all callers confirmed their responses", "connections", lost.Unconfirmed)
	}
	if lost.Absent > 0 {
		n.log.Warn("ended the sessions that were waiting for their callers to return", "sessions", lost.Absent)
	}
	if lost.Relayed > 0 {
		n.log.Warn("closed the relayed connections of other members, with any calls on them", "connections", lost.Relayed)
	}
}
