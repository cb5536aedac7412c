package inflight

import (
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/reason"
)

// The statuses of the calls that a stopping node ends. g2g connect recognizes them by their text, which is wire format.
var (
	ProviderStopping = status.New(codes.Unavailable, reason.ProviderStoppingFormat)
	CallerStopping   = status.New(codes.Unavailable, reason.CallerStoppingFormat)
)

// SetStreams records how many HTTP/2 streams a local client has open. A stream outlives its call until the client has
// opened its window for the last response, which gRPC holds meanwhile.
func (c *Conn) SetStreams(n int) { c.streams.Store(int64(n)) }

// forwarded returns the number of calls that a program on this host would lose with the connection. The caller holds the lock.
func (c *Conn) forwarded() int {
	if c.kind != Local && c.kind != Embedded {
		return 0
	}
	return max(len(c.tracked), int(c.streams.Load()))
}

// Forwarded returns the number of calls through forwards that are running, or whose responses are unread.
func (t *Tracker) Forwarded() (calls int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for conn := range t.conns {
		calls += conn.forwarded()
	}
	return calls
}

// AwaitedProviders returns the providers of the calls through forwards that cannot pause, each once.
func (t *Tracker) AwaitedProviders() []pki.ID {
	t.mu.Lock()
	defer t.mu.Unlock()
	providers := map[pki.ID]bool{}
	for conn := range t.conns {
		for call := range conn.tracked {
			if call.rule.side == Client && !call.peer.IsZero() && !call.pausable.Load() {
				providers[call.peer] = true
			}
		}
	}
	return slices.Collect(maps.Keys(providers))
}

// CutForwarded ends the calls through forwards, and returns what [Tracker.Forwarded] would have.
func (t *Tracker) CutForwarded() (calls int) {
	var aborts []func()
	t.mu.Lock()
	for conn := range t.conns {
		if n := conn.forwarded(); n > 0 {
			calls += n
			aborts = append(aborts, conn.markAllAborted(CallerStopping)...)
		}
	}
	t.mu.Unlock()

	for _, abort := range aborts {
		abort()
	}
	return calls
}

// CutInbound ends the calls of other members, and returns their number. It also counts the other connections on which
// responses may still be in transit. The node's calls to its own routes are left to [Tracker.CutForwarded].
func (t *Tracker) CutInbound() (calls, unconfirmed int) {
	var aborts []func()
	now := time.Now()
	t.mu.Lock()
	for conn := range t.conns {
		if conn.kind != Member {
			continue
		}
		marked := conn.markAllAborted(ProviderStopping)
		aborts = append(aborts, marked...)
		if len(marked) == 0 && conn.unconfirmed(now) {
			unconfirmed++
		}
	}
	t.mu.Unlock()

	for _, abort := range aborts {
		abort()
	}
	return len(aborts), unconfirmed
}

// markAllAborted is [Call.markAborted] for each call whose caller still waits for it.
func (c *Conn) markAllAborted(why *status.Status) (aborts []func()) {
	for call := range c.tracked {
		if call.ctx.Err() != nil {
			continue
		}
		if abort, ok := call.markAborted(why); ok {
			aborts = append(aborts, abort)
		}
	}
	return aborts
}

// Losses counts what a node has cut off by stopping.
type Losses struct {
	Timeout      time.Duration // the stop.timeout that applied
	Calls        int           // and tunnels
	Unconfirmed  int           // see Tracker.CutInbound
	Absent       int           // calls that were waiting for their callers, and ended before the timeout
	Relayed      int           // connections between other members, which may have carried calls
	Paused       int           // connections that are not lost, because a restart has kept them
	Handlers     int           // this and the next two are counted only in a restart
	Queries      int           // of other members
	Commands     int           // of the admin API
	LastCopies   int           // samples that may have no copy on a running member
	Unreplicated int           // samples that may be on only one of several running members
	Unshared     int           // samples that stay, because no other running member replicates
}
