package proxy

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/pki"
)

const (
	backlog = 1024 // connections that a listener has not accepted yet

	// idleTime is how long a program's connection must be unused before a stopping node resets it.
	idleTime = time.Second

	forever = 100 * 365 * 24 * time.Hour
)

// Members is what a [Listener] needs to know about callers. Neither method may block.
type Members interface {
	CurrentRoles(pki.Chain) pki.Roles
	Authorize(config.AllowList, pki.Chain) error
}

// An Accepted is a connection from a [Listener].
type Accepted struct {
	*pipe
	caller   pki.Member
	listener *Listener
}

// Caller returns the member that dialed, and its present roles.
func (c *Accepted) Caller() (pki.Member, pki.Roles) {
	return c.caller, c.listener.members.CurrentRoles(c.caller.Chain)
}

// Read reads from the connection. After the remote member has stopped writing, Read fails if that member has lost
// access, so that the data that is still buffered is not delivered.
func (c *Accepted) Read(b []byte) (int, error) {
	if c.ended() && !c.allowed() { // while the tunnel is open, the route's rule enforces the allow list
		return 0, c.failure("read", fmt.Errorf("%w: the caller has lost access", syscall.ECONNRESET))
	}
	return c.pipe.Read(b)
}

// allowed reports whether the listener's current allow list admits the caller.
func (c *Accepted) allowed() bool {
	l := c.listener
	return l.members == nil || l.members.Authorize(*l.list.Load(), c.caller.Chain) == nil
}

// A Listener is the backend of a TCP route that a program in this process serves.
type Listener struct {
	addr    Addr
	show    AddrFunc
	members Members // nil if there are no callers to check
	list    atomic.Pointer[config.AllowList]
	queue   chan *Accepted
	remove  func()
	closed  sync.Once

	stopping context.Context //nolint:containedctx // ends when the node begins to stop
	ctx      context.Context //nolint:containedctx // its cause is the error of Accept
	cancel   context.CancelCauseFunc
}

// NewListener returns a listener that accepts connections until ctx ends. Its first Close calls remove.
func NewListener(ctx context.Context, addr Addr, show AddrFunc, members Members, remove func()) *Listener {
	l := &Listener{addr: addr, show: show, members: members, queue: make(chan *Accepted, backlog), remove: remove, stopping: ctx}
	l.ctx, l.cancel = context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { l.Fail(net.ErrClosed) })
	context.AfterFunc(l.ctx, func() { stop() })
	return l
}

// Addr returns the listener's address.
func (l *Listener) Addr() net.Addr { return l.show.of(l.addr) }

// Accept returns the next connection whose caller still has access.
func (l *Listener) Accept() (net.Conn, error) {
	for {
		select {
		case c := <-l.queue:
			if c.allowed() {
				return c, nil
			}
			newSocket(c).close()
		case <-l.ctx.Done():
			return nil, &net.OpError{Op: "accept", Net: network, Addr: l.Addr(), Err: context.Cause(l.ctx)}
		}
	}
}

// Close withdraws the service. Accepted connections stay open, and the others are reset.
func (l *Listener) Close() error {
	err := error(&net.OpError{Op: "close", Net: network, Addr: l.Addr(), Err: net.ErrClosed})
	l.closed.Do(func() {
		l.Fail(net.ErrClosed)
		l.remove()
		err = nil
	})
	return err
}

// Fail makes Accept return err, unless it has failed already, and resets the waiting connections.
func (l *Listener) Fail(err error) {
	l.cancel(err)
	for {
		select {
		case c := <-l.queue:
			newSocket(c).close()
		default:
			return
		}
	}
}

// connect queues a connection for Accept, and returns its other end.
func (l *Listener) connect(ctx context.Context, caller pki.Member) (net.Conn, error) {
	ours, theirs := newPipe(l.show.of(Addr{ID: caller.ID}), l.Addr())
	select {
	case l.queue <- &Accepted{pipe: theirs, caller: caller, listener: l}:
	case <-l.ctx.Done():
	case <-ctx.Done():
		return nil, errConnectTimeout
	}
	if l.ctx.Err() != nil {
		l.Fail(nil) // resets the connection, in case it was queued after the listener had failed
		return nil, net.ErrClosed
	}
	return ours, nil
}

// Listen adds a route to l, or changes its allow list.
func (r *Routes) Listen(l *Listener, list config.AllowList) {
	l.list.Store(&list)
	r.listeners[l.addr.Service] = l
	r.Apply(r.rules, r.grace)
}

// Unlisten removes the route to a listener. The allow list still applies to its connections.
func (r *Routes) Unlisten(service string) {
	delete(r.listeners, service)
	r.Apply(r.rules, r.grace)
}

// endWhenIdle waits until the stopping context ends, and then calls end once p has been idle for idleTime and has
// nothing undelivered. It gives up if ctx ends first. A node cannot know when a program has finished with a
// connection, and many libraries keep idle ones.
func endWhenIdle(ctx, stopping context.Context, p *pipe, undelivered func() bool, end func()) (stop func() bool) {
	return context.AfterFunc(stopping, func() {
		for idleFor := p.idle(); (idleFor < idleTime || undelivered()) && ctx.Err() == nil; idleFor = p.idle() {
			base.Sleep(ctx, idleTime-idleFor%idleTime)
		}
		if ctx.Err() == nil {
			end()
		}
	})
}
