package inflight

import (
	"context"
	"maps"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/pki"
)

// This file has what the tracker knows about tunnels that pause while a node restarts. Package proxy pauses them.

const (
	// Pause is the request header with the secret token of a tunnel that can pause. A provider that can pause it too
	// sets the same key in the response headers, and in the trailers once it has paused the tunnel.
	Pause = "g2g-pause"

	// Continue is the request header of a call that continues the paused tunnel with its token.
	Continue = "g2g-continue"

	// PauseLimit is how long a paused tunnel waits to be continued.
	PauseLimit = 30 * time.Second
)

// Continues reports whether the inbound call of ctx has the header [Continue].
func Continues(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, Continue)) > 0
}

// IsPaused reports whether the trailers of a tunnel say that its provider has paused it.
func IsPaused(trailer metadata.MD) bool { return len(trailer[Pause]) > 0 }

// A signal is a context that only says whether something has happened.
type signal struct {
	context.Context //nolint:containedctx // it is one
	raise           context.CancelFunc
}

func newSignal() signal {
	ctx, raise := context.WithCancel(context.Background())
	return signal{Context: ctx, raise: raise}
}

// Pause asks the tunnels of one side to pause, because this node restarts.
func (t *Tracker) Pause(side Side) {
	if side == Server {
		t.drains.AnnounceRestart()
	}
	t.pausing[side].raise()
}

// Pausing returns a context that ends when [Tracker.Pause] is called for the side.
func (t *Tracker) Pausing(side Side) context.Context { return t.pausing[side].Context }

// CallerRestarts records that the member of an inbound connection has announced its restart.
func (c *Conn) CallerRestarts() { c.callerRestarts.raise() }

// restartNotice returns a channel that [Conn.CallerRestarts] closes, or nil if c is nil or not a member's.
func (c *Conn) restartNotice() <-chan struct{} {
	if c == nil || c.kind != Member {
		return nil
	}
	return c.callerRestarts.Done()
}

// Pausing returns the contexts of which one ends when the inbound call must pause.
func (c *Call) Pausing() []context.Context {
	t := c.rule.tracker
	if c.conn.kind == Member {
		return []context.Context{t.Pausing(Server), c.conn.callerRestarts.Context}
	}
	return []context.Context{t.Pausing(Client)} // the caller is one of this node's forwards
}

// SetPausable records whether the call would outlive a restart of this node.
func (c *Call) SetPausable(pausable bool) {
	c.pausable.Store(pausable)
	c.opening.Store(false)
}

// SetOpening records that the tunnel can pause as soon as its provider has answered, until the next [Call.SetPausable].
// A provider that has just restarted answers only once it has caught up.
func (c *Call) SetOpening() { c.opening.Store(true) }

// SetInherited records whether the call continues a tunnel of the previous program.
func (c *Call) SetInherited(inherited bool) { c.inherited.Store(inherited) }

// ShedInherited returns how many of those calls the tracker has ended to free memory.
func (t *Tracker) ShedInherited() int { return int(t.shedInherited.Load()) }

// PausingPeers returns the peer of each tunnel of a side that can pause and has yet to. It is zero if the tunnel has none.
func (t *Tracker) PausingPeers(side Side) (peers []pki.ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for conn := range t.conns {
		if conn.kind == Paused || conn.kind == Loopback { // the forward's call covers that of the loopback
			continue
		}
		for call := range conn.tracked {
			awaitsAnswer := call.opening.Load() && !call.peer.IsZero()
			if call.rule.side == side && (call.pausable.Load() || awaitsAnswer) {
				peers = append(peers, call.peer)
			}
		}
	}
	return peers
}

// SetDismiss sets the function that asks the client of a whole gRPC connection to finish its calls and to reconnect.
// That function must not block.
func (c *Call) SetDismiss(dismiss func()) { c.dismiss.Store(&dismiss) }

// WatchUnpausable returns a function that counts how many of the calls that run now would still be cut by a restart. A call
// counts until its responses have left the node. Whole gRPC connections are dismissed, because they would never end.
func (t *Tracker) WatchUnpausable() (remaining func() int) {
	watched := map[*Conn][]*Call{}
	var dismissals []func()
	t.mu.Lock()
	for conn := range t.conns {
		watched[conn] = nil
		for call := range conn.tracked {
			watched[conn] = append(watched[conn], call)
			if dismiss := call.dismiss.Load(); dismiss != nil {
				dismissals = append(dismissals, *dismiss)
			}
		}
	}
	t.mu.Unlock()
	for _, dismiss := range dismissals {
		dismiss()
	}

	return func() (total int) {
		t.mu.Lock()
		defer t.mu.Unlock()
		maps.DeleteFunc(watched, func(conn *Conn, calls []*Call) bool {
			count := conn.unpausable(calls)
			total += count
			return count == 0 // its later responses belong to later calls
		})
		return total
	}
}

// unpausable counts those of the calls that still run and cannot pause, or one if only responses are left. The caller holds
// the lock.
func (c *Conn) unpausable(calls []*Call) (count int) {
	if _, open := c.tracker.conns[c]; !open || c.kind == Loopback { // the forward's call covers that of the loopback
		return 0
	}
	for _, call := range calls {
		if _, running := c.tracked[call]; running && !call.pausable.Load() {
			count++
		}
	}

	unread := c.streams.Load() > int64(len(c.tracked))
	unsent := c.certain.Load() > writeQuota
	if unread || unsent {
		return max(count, 1)
	}
	return count
}

// Park counts the provider's end of a paused tunnel as a call of its member, until [Call.End]. The tracker calls end, which
// must not block, if the member loses its access or the memory is needed.
func (r *Rule) Park(from pki.Member, end func()) *Call {
	t := r.tracker
	c := &Call{
		ctx: context.Background(), rule: r, conn: t.Open(Paused, end), peer: from.ID, lastPeer: from.ID, chain: from.Chain,
		began: time.Now(), abort: func(*status.Status) { end() }, by: ByNetwork, timed: true,
	}
	c.pausable.Store(true)

	t.mu.Lock()
	r.add(c)
	denied := markDenied(c.conn.tracked) // the list may have changed since the tunnel's stream ended
	t.mu.Unlock()

	c.conn.Enter()
	for _, end := range denied {
		go end() // it may need a lock that the caller holds
	}
	return c
}

// awaitsRoles reports whether why is no reason to end a paused tunnel, because the node has not fetched its grants since it
// restarted. No data moves until the call that continues the tunnel has been admitted.
func (c *Call) awaitsRoles(why *status.Status) bool {
	return c.conn.kind == Paused && why.Code() == codes.Unavailable
}

// EndPaused ends the paused tunnels of the callers for which lost reports true. It must not block.
func (t *Tracker) EndPaused(lost func(pki.Chain) bool) {
	t.endPaused(status.New(codes.PermissionDenied, "the caller is no longer a member"), func(c *Call) bool { return lost(c.chain) })
}

// AbandonPaused ends all paused tunnels, and counts them in [Tracker.Abandoned].
func (t *Tracker) AbandonPaused() {
	t.endPaused(ProviderStopping, func(c *Call) bool {
		t.abandoned.Calls++
		t.abandoned.Closed += c.conn.closedUndelivered(time.Now())
		return true
	})
}

// endPaused ends the paused tunnels that match. It calls matches with the lock held.
func (t *Tracker) endPaused(why *status.Status, matches func(*Call) bool) {
	var aborts []func()
	t.mu.Lock()
	for conn := range t.conns {
		if conn.kind != Paused {
			continue
		}
		for call := range conn.tracked {
			if call.aborted == nil && matches(call) {
				abort, _ := call.markAborted(why)
				aborts = append(aborts, abort)
			}
		}
	}
	t.mu.Unlock()

	for _, abort := range aborts {
		abort()
	}
}
