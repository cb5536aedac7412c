package relay

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/pki"
)

const (
	// PickupTime is how long a connection waits for its edge.
	PickupTime = 5 * time.Second

	// ProofTime is how long a connection stays open unless its edge reports that the caller is a
	// member.
	ProofTime = 10 * time.Second

	// UnprovenBytes is how much the relay reads from the caller before that report.
	UnprovenBytes = 32 << 10

	// An idle connection holds only a small buffer.
	smallBuffer = 2 << 10
	largeBuffer = 64 << 10
)

// ErrNoEdge means that a connection is not for one of the hub's edges.
var ErrNoEdge = errors.New("this node does not relay for that member")

var (
	errTooMany  = errors.New("too many relayed connections")
	errNoPickup = errors.New("the member did not pick up the connection")

	largeBuffers = sync.Pool{New: func() any { return new([largeBuffer]byte) }}
)

// A Caller is a connection that asks for an edge.
type Caller struct {
	Conn    net.Conn
	Opening Opening
	Host    netip.Addr
	Port    uint16
	Known   bool   // members have connected from Host, or advertise it
	Proven  func() // called if the edge reports that the caller is a member; must not block

	// ResetOnClose makes Close send a reset on Conn, or on the connection that picks it up. It may be nil.
	ResetOnClose func(net.Conn)
}

// A call is a connection to an edge, from its offer to its end.
type call struct {
	ticket      Ticket
	edge        *edge
	epoch       uint64 // of the edge's certificate
	programs    bool
	unknownHost bool // the caller's address is not known

	ctx    context.Context
	cancel context.CancelFunc
	pickup chan net.Conn
	taken  bool // the ticket is used up; guarded by the hub
	proven chan struct{}
	prove  func()
	broken atomic.Bool // a leg was reset or lost, and not closed by its node
}

// Serves reports whether a connection is for one of the hub's edges.
func (h *Hub) Serves(o Opening) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return o.named && h.edges[o.edge].attached()
}

// Pass relays a connection until it ends or is refused, and closes it.
func (h *Hub) Pass(from Caller) {
	defer func() { _ = from.Conn.Close() }()
	c, err := h.offer(context.Background(), from)
	if err != nil {
		return
	}
	defer h.finish(c)

	proofTimer := time.AfterFunc(ProofTime, func() {
		if !c.isProven() {
			c.cancel()
		}
	})
	defer proofTimer.Stop()

	edgeConn, err := c.await()
	if err != nil {
		return
	}
	// Each node learns how the other's leg has ended, because only a close suggests that a process has exited.
	closeLegs := sync.OnceFunc(func() {
		for _, leg := range []net.Conn{from.Conn, edgeConn} {
			if c.broken.Load() && from.ResetOnClose != nil {
				from.ResetOnClose(leg)
			}
			_ = leg.Close()
		}
	})
	defer closeLegs()
	context.AfterFunc(c.ctx, closeLegs)

	var both sync.WaitGroup
	// The edge's direction has no budget. The caller's starts with the opening, which counts toward UnprovenBytes.
	both.Go(func() { h.copy(c, from.Conn, edgeConn, nil) })
	if first := from.Opening.Bytes; h.send(c, edgeConn, first) {
		h.copy(c, edgeConn, from.Conn, new(UnprovenBytes-len(first)))
	}
	both.Wait()
}

// Dial returns a connection from this node to one of its own edges. The rate does not apply to it.
func (h *Hub) Dial(ctx context.Context, edge pki.ID) (net.Conn, error) {
	c, err := h.offer(ctx, Caller{Opening: Opening{edge: keyOf(edge)}, Known: true, Proven: func() {}})
	if err != nil {
		return nil, err
	}
	defer h.finish(c)
	return c.await()
}

// Pickup joins an edge's connection to the one that waits with the ticket. It reports false if the
// ticket is unknown, has expired or has been used.
func (h *Hub) Pickup(t Ticket, conn net.Conn) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.calls[t]
	if c == nil || c.taken {
		return false
	}
	c.taken = true
	c.pickup <- conn
	return true
}

// offer checks the limits and notifies the edge of a new connection.
func (h *Hub) offer(ctx context.Context, from Caller) (*call, error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	e := h.edges[from.Opening.edge]
	if !e.attached() {
		return nil, ErrNoEdge
	}

	// Only gossip from known addresses is spaced out. Programs and unproven callers at other addresses have a lower
	// priority, and the relay's own connections, which have no Conn, are not paced.
	if from.Known && from.Conn != nil && !from.Opening.programs {
		if h.pacer.congested() && time.Since(e.admitted) < congestedSpacing {
			h.reached(LimitRate, e.id)
			return nil, errTooMany
		}
		e.admitted = time.Now()
	}

	limiter := e.unknown
	if from.Known {
		limiter = e.known
	}
	if len(h.calls) == MaxConnections || e.calls == MaxEdgeConnections || len(e.offers) == cap(e.offers) || !limiter.Allow() {
		h.reached(LimitConnections, e.id)
		return nil, errTooMany
	}

	c := &call{
		edge: e, epoch: e.session.credentials.Epoch, programs: from.Opening.programs, unknownHost: !from.Known,
		pickup: make(chan net.Conn, 1), proven: make(chan struct{}),
	}
	c.ctx, c.cancel = context.WithCancel(ctx)
	c.prove = sync.OnceFunc(func() {
		close(c.proven)
		from.Proven()
	})
	_, _ = rand.Read(c.ticket[:]) // never fails

	h.calls[c.ticket] = c
	e.calls++
	e.offers <- Offer{Ticket: c.ticket, Caller: from.Host, Port: from.Port}
	return c, nil
}

// await returns the edge's end of a call.
func (c *call) await() (net.Conn, error) {
	select {
	case conn := <-c.pickup:
		return conn, nil
	case <-time.After(PickupTime):
		return nil, errNoPickup
	case <-c.ctx.Done():
		return nil, c.ctx.Err()
	}
}

// finish ends a call and forgets it. It closes a connection that the edge picked up too late.
func (h *Hub) finish(c *call) {
	c.cancel()
	h.mu.Lock()
	delete(h.calls, c.ticket)
	c.edge.calls--
	h.release(c.edge)
	h.mu.Unlock()
	select {
	case late := <-c.pickup:
		_ = late.Close()
	default:
	}
}

func (c *call) isProven() bool { return base.IsClosed(c.proven) }

// copy relays one direction. If budget is not nil, it pauses after that many bytes until the caller
// is proven: a member's first call can arrive before the edge's report.
//
// A failed write leaves the call open, because the other direction may still have data to deliver.
// That direction then fails to read and ends the call.
func (h *Hub) copy(c *call, dst, src net.Conn, budget *int) {
	small := make([]byte, smallBuffer)
	for useLargeBuffer := false; ; {
		limit := largeBuffer
		if turn := h.pacer.turn(); turn > 0 {
			limit = turn
		}
		if budget != nil && !c.isProven() {
			if limit = min(limit, *budget); limit == 0 {
				select {
				case <-c.proven:
					continue
				case <-c.ctx.Done():
					return
				}
			}
		}

		n, ok := h.copyOnce(c, dst, src, small, useLargeBuffer, limit)
		if !ok {
			return
		}
		useLargeBuffer = n >= smallBuffer // a read that would fill the small buffer suggests that more follows
		if budget != nil {
			*budget = max(0, *budget-n)
		}
	}
}

// copyOnce relays one read of at most limit bytes, and reports whether to go on.
func (h *Hub) copyOnce(c *call, dst, src net.Conn, buffer []byte, large bool, limit int) (n int, ok bool) {
	if large {
		pooled := largeBuffers.Get().(*[largeBuffer]byte)
		defer largeBuffers.Put(pooled)
		buffer = pooled[:]
	}
	n, err := src.Read(buffer[:min(limit, len(buffer))])
	ok = n == 0 || h.send(c, dst, buffer[:n])
	if err == nil {
		return n, ok
	}

	closed := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
	if !closed && c.ctx.Err() == nil {
		c.broken.Store(true)
	}
	c.cancel()
	return n, false
}

// send waits until the rate allows b, writes it, and reports whether that succeeded. Gossip has priority, unless it
// comes from an unauthenticated caller at an unknown address.
func (h *Hub) send(c *call, dst net.Conn, b []byte) bool {
	class := gossipClass
	if c.programs || (c.unknownHost && !c.isProven()) {
		class = programClass
	}
	if waited := h.pacer.take(&c.edge.share, class, len(b), c.ctx.Done()); waited > 0 {
		h.noteWait(c.edge, waited)
	}
	if c.ctx.Err() != nil {
		return false
	}
	n, err := dst.Write(b)
	if base.IsErrno(err, syscall.ECONNRESET) { // a socket reports that only once, so the next read looks like a close
		c.broken.Store(true)
	}
	h.bytes.Add(uint64(n)) //nolint:gosec // not negative
	if h.Moved != nil {
		h.Moved(time.Now(), n)
	}
	return err == nil
}
