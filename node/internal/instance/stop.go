package instance

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/network"
	"github.com/g2g-net/g2g/node/internal/restart"
)

// minHandOverTime lets a node find out whether its samples have other copies, however short stop.timeout is.
const minHandOverTime = time.Second

// showRecordsEvery is longer than most restarts wait for their calls, so those send nothing.
const showRecordsEvery = 200 * time.Millisecond

// drain waits up to stop.timeout for application calls to end, and meanwhile hands over the samples. It
// records what it cuts or keeps in n.losses. It stops the forwards last, because the handler of a member's call may
// use them. It returns an error if the timeout may cut off data on a connection that the program had already closed, since
// the program has no other way to learn of that loss.
func (n *Instance) drain() error {
	calls := n.Services.Calls
	timeout := n.Settings().Stop.Timeout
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
	lost := inflight.Losses{Timeout: timeout}
	var handover sync.WaitGroup
	handover.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), max(timeout, minHandOverTime))
		defer cancel()
		kept := n.Replicator.HandOver(ctx)
		lost.LastCopies = kept.LastCopies
		lost.Unreplicated = kept.Unreplicated
		lost.Unshared = kept.Unshared
	})
	if n.Relays.IsOnlyRelay(ctx) { // this node too reaches such an edge only through its own port
		handover.Wait()
	}

	lost.Calls, lost.Unconfirmed = n.drainInbound(ctx)
	n.Replicator.Close(ctx)
	network.Linger(lingerDeadline, calls.LocalUse)
	network.DrainServer(ctx, n.Services.Forwards, calls.Forwarded, func() { lost.Calls += calls.CutForwarded() })
	handover.Wait()
	lost.Relayed = n.Relays.Hub.Stats().Programs
	calls.AbandonPaused()
	abandoned := calls.Abandoned()
	lost.Absent = abandoned.Calls - abandonedBefore.Calls

	n.losses = lost
	n.logTimeout()
	n.logLostPaths()
	if count := undelivered.Load(); count > 0 {
		return fmt.Errorf("stop.timeout (%s) passed before all data was delivered and confirmed; closed connections affected: %d", timeout, count)
	}
	if count := abandoned.Closed - abandonedBefore.Closed; count > 0 {
		return fmt.Errorf("a peer was lost before all data was delivered and confirmed; closed connections affected: %d", count)
	}
	return nil
}

// pause is like drain for a node that restarts. It keeps the ports and the paused tunnels for the next program, and waits
// only briefly for other calls, because new connections wait meanwhile. The forwards come last here too.
func (n *Instance) pause() {
	calls, sockets := n.Services.Calls, n.opt.inherited.Sockets
	abandonedBefore, shedBefore := calls.Abandoned(), calls.ShedCount()
	lost := inflight.Losses{Timeout: n.Settings().Stop.Timeout}

	n.Relays.HoldCallers()
	n.ports.HandOver()
	time.Sleep(restart.AcceptedTime)
	began := time.Now()
	n.Restarter.KeepPaths(n.Relays.Suspend())
	inbound, cancel := n.Restarter.Pause(inflight.Server, restart.PauseTime)
	defer cancel()
	lost.Calls, lost.Unconfirmed = n.drainInbound(inbound)
	n.Replicator.Close(inbound)

	// Peers declare a node dead after twice PauseTime, so the forwards get only a little extra time.
	n.Services.Forwards.HandOverPorts()
	time.Sleep(restart.AcceptedTime)
	if m := n.Self.Member(); m != nil {
		m.Registry.AnnounceRestart()
	}
	outbound, cancel := n.Restarter.Pause(inflight.Client, max(restart.PauseTime-time.Since(began), restart.PauseTime/4))
	defer cancel()
	n.Loop.Go(func() { n.showRecords(outbound) })
	network.DrainServer(outbound, n.Services.Forwards, calls.Forwarded, func() { lost.Calls += calls.CutForwarded() })

	n.Services.Routes.HandOverBackends(sockets)
	n.Restarter.KeepBackends(n.Services.Routes.KnownBackends())
	lost.Calls += sockets.Unkept() + calls.ShedCount() - shedBefore
	lost.Paused = sockets.KeptConns()
	lost.Relayed = n.Relays.Hub.Stats().Programs
	lost.Absent = calls.Abandoned().Calls - abandonedBefore.Calls
	n.Restarter.CountCutWork(&lost)
	n.losses = lost
	if lost.Calls+lost.Unconfirmed > 0 {
		n.Log.Warn("the restart cut the calls that could not pause", "calls", lost.Calls, "unconfirmed_connections", lost.Unconfirmed)
	}
	n.logLostPaths()
}

// showRecords keeps the providers that have just restarted from holding this node's last calls, until ctx ends. Each would
// otherwise wait for the other. It repeats, because a provider can return at any time.
func (n *Instance) showRecords(ctx context.Context) {
	for base.Sleep(ctx, showRecordsEvery) {
		providers := n.Services.Calls.AwaitedProviders()
		if len(providers) == 0 {
			continue
		}
		n.Loop.Offer(func(now time.Time, m *gossip.Machine) {
			if m != nil {
				m.ShowRecords(now, providers)
			}
		})
	}
}

// drainInbound closes the node's ports, and waits for the calls that it serves or relays until ctx ends. It returns the
// result of [inflight.Tracker.CutInbound] for the rest.
func (n *Instance) drainInbound(ctx context.Context) (cutCalls, cutUnconfirmed int) {
	m := n.Self.Member()
	if m == nil {
		return 0, 0
	}
	m.Registry.EndHolds()
	n.Loop.Go(func() { n.Self.KeepReviewing(ctx) })
	if !m.Listening() {
		return 0, 0
	}

	calls := n.Services.Calls
	unconfirmed := func() int {
		conns, _ := calls.Undelivered()
		return conns
	}
	cut := sync.OnceFunc(func() { cutCalls, cutUnconfirmed = calls.CutInbound() })

	n.Services.Routes.Drain()
	var relayDrain sync.WaitGroup
	relayDrain.Go(func() { n.Relays.Drain(ctx) })
	n.ports.Drain(ctx, func() int { return calls.Running(inflight.Server) + unconfirmed() }, cut)

	// An unconfirmed connection can outlive its server.
	network.AwaitNone(ctx, unconfirmed)
	cut()
	relayDrain.Wait()
	return cutCalls, cutUnconfirmed
}

// AwaitLosses blocks until the node has stopped or ctx ends, and returns what the stop has cut.
func (n *Instance) AwaitLosses(ctx context.Context) (inflight.Losses, error) {
	select {
	case <-n.Life.Stopped:
		return n.losses, nil
	case <-ctx.Done():
		return inflight.Losses{}, ctx.Err()
	}
}

// logTimeout logs what stop.timeout has cut.
func (n *Instance) logTimeout() {
	lost := n.losses
	if lost.Calls > 0 {
		n.Log.Warn("stop.timeout passed, so the open calls and connections were cut", "calls", lost.Calls, "timeout", lost.Timeout,
			"advice", "raise it for long calls; g2g restart keeps TCP connections")
	}
	if lost.Unconfirmed > 0 {
		n.Log.Warn("stop.timeout passed before all callers confirmed their responses", "connections", lost.Unconfirmed)
	}
}

// logLostPaths logs the other losses of a stop.
func (n *Instance) logLostPaths() {
	lost := n.losses
	if lost.Absent > 0 {
		n.Log.Warn("ended the sessions that were waiting for their callers to return", "sessions", lost.Absent)
	}
	if lost.Relayed > 0 {
		n.Log.Warn("closed the relayed connections of other members, with any calls on them", "connections", lost.Relayed)
	}
}
