package integration

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/instance"
)

// routers puts each node of a test network behind a router that can break its connections, one end at a time, and that
// can give it another address. It is safe for concurrent use.
type routers struct {
	mu        sync.Mutex
	addresses map[*testNode]netip.Addr // the present ones; the in-memory network still knows each host by its first
	flows     []*flow
	byDialer  map[string]*flow // by the dialer's address in the in-memory network
}

// A flow is one connection between two nodes.
type flow struct {
	dialer, acceptor *flowEnd
	broken           atomic.Bool // nothing passes any more, not even a close
}

// A fate is what one end of a broken flow sees.
type fate uint8

const (
	seesNothing     fate = iota
	seesReset            // at once
	seesResetOnSend      // in response to its next packet
	seesClose            // at once
)

// A flowEnd is a node's socket.
type flowEnd struct {
	flow          *flow
	owner         *testNode
	local, remote netip.Addr

	mu       sync.Mutex
	net.Conn // nil until the acceptor has it

	// Once the flow is broken, reads block on one end of a pipe, until the other is closed to deliver the fate.
	silent, signal net.Conn
	fate           fate
	wasReset       atomic.Bool
	resetsOnClose  atomic.Bool
}

func newRouters() *routers {
	return &routers{addresses: map[*testNode]netip.Addr{}, byDialer: map[string]*flow{}}
}

// firstAddress returns the address by which the in-memory network knows a node.
func firstAddress(tn *testNode) netip.Addr {
	return netip.MustParseAddr(hostPart(tn.cfg.Gossip.Listen))
}

// attach puts a node behind its router. It must follow all other changes to the node's options.
func (r *routers) attach(tn *testNode) {
	r.move(tn, firstAddress(tn))
	tn.hosts = func() []netip.Addr { return []netip.Addr{r.addressOf(tn)} }
	tn.dial = func(ctx context.Context, address string) (net.Conn, error) { return r.dial(ctx, tn, address) }

	edit := tn.editOptions
	tn.editOptions = func(o *instance.Options) {
		if edit != nil {
			edit(o)
		}
		o.Listen = func(_, address string) (net.Listener, error) {
			l, err := tn.bind(address)
			if err != nil || hostPart(address) == "127.0.0.1" {
				return l, err
			}
			return wildcardListener{wrapping{l, r.accepted}}, nil
		}
	}
}

// move gives a node another address. Nothing answers at the old one.
func (r *routers) move(tn *testNode, to netip.Addr) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.addresses[tn] = to
}

func (r *routers) addressOf(tn *testNode) netip.Addr {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.addresses[tn]
}

// nodeAt returns the node that has an address now, or nil.
func (r *routers) nodeAt(address netip.Addr) *testNode {
	r.mu.Lock()
	defer r.mu.Unlock()
	for tn, present := range r.addresses {
		if present == address {
			return tn
		}
	}
	return nil
}

// dial connects to the node that has the address now.
func (r *routers) dial(ctx context.Context, from *testNode, address string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil || to.Addr().IsLoopback() {
		return from.host.Dial(ctx, address)
	}
	if from.offline.Load() {
		return nil, net.ErrClosed
	}
	peer := r.nodeAt(to.Addr())
	if peer == nil {
		<-ctx.Done()
		return nil, ctx.Err()
	}

	source := r.addressOf(from)
	conn, err := from.host.Dial(ctx, netip.AddrPortFrom(firstAddress(peer), to.Port()).String())
	if err != nil {
		return nil, err
	}
	f := new(flow)
	f.dialer = newFlowEnd(f, from, source, to.Addr())
	f.dialer.Conn = conn
	f.acceptor = newFlowEnd(f, peer, to.Addr(), source)

	r.mu.Lock()
	defer r.mu.Unlock()
	r.flows = append(r.flows, f)
	r.byDialer[conn.LocalAddr().String()] = f
	return f.dialer, nil
}

// accepted returns the acceptor's end of a connection.
func (r *routers) accepted(conn net.Conn) net.Conn {
	base.Sleep(context.Background(), time.Nanosecond) // virtual time passes only after the dialer has recorded the flow

	r.mu.Lock()
	defer r.mu.Unlock()
	end := r.byDialer[conn.RemoteAddr().String()].acceptor
	end.mu.Lock()
	defer end.mu.Unlock()
	end.Conn = conn
	return end
}

// flowsOf returns all connections that a node has had.
func (r *routers) flowsOf(tn *testNode) []*flow {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.flows), func(f *flow) bool { return f.dialer.owner != tn && f.acceptor.owner != tn })
}

// breakFlows breaks connections at the router of a node. That node sees inside, and its peers see outside.
func breakFlows(flows []*flow, tn *testNode, inside, outside fate) {
	for _, f := range flows {
		if f.dialer.owner == tn {
			f.cut(inside, outside)
		} else {
			f.cut(outside, inside)
		}
	}
}

// cut breaks the flow, which loses the data on its way. It does nothing if the flow is broken already.
func (f *flow) cut(dialer, acceptor fate) {
	if !f.broken.Swap(true) {
		f.dialer.meet(dialer)
		f.acceptor.meet(acceptor)
	}
}

func newFlowEnd(f *flow, owner *testNode, local, remote netip.Addr) *flowEnd {
	e := &flowEnd{flow: f, owner: owner, local: local, remote: remote}
	e.silent, e.signal = net.Pipe()
	return e
}

// meet applies the fate of an end whose flow has just broken.
func (e *flowEnd) meet(f fate) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.fate = f
	e.wasReset.Store(f == seesReset)
	if f == seesReset || f == seesClose {
		_ = e.signal.Close()
	}
	if e.Conn != nil {
		_ = e.Conn.Close() // interrupts reads and writes
	}
}

func (e *flowEnd) Read(b []byte) (int, error) {
	if n, err := e.Conn.Read(b); !e.flow.broken.Load() {
		return n, err
	}
	_, err := e.silent.Read(b)
	if errors.Is(err, io.EOF) && e.wasReset.Load() {
		err = syscall.ECONNRESET
	}
	return 0, err
}

func (e *flowEnd) Write(b []byte) (int, error) {
	if n, err := e.Conn.Write(b); !e.flow.broken.Load() {
		return n, err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.wasReset.Load() {
		return 0, syscall.EPIPE
	}
	if e.fate == seesResetOnSend {
		e.wasReset.Store(true)
		_ = e.signal.Close()
	}
	return len(b), nil
}

// SetLinger makes Close send a reset, as a linger time of zero does.
func (e *flowEnd) SetLinger(int) error {
	e.resetsOnClose.Store(true)
	return nil
}

func (e *flowEnd) Close() error {
	_ = e.silent.Close()
	if e.resetsOnClose.Load() {
		e.flow.cut(seesReset, seesReset)
	}
	return e.Conn.Close()
}

func (e *flowEnd) SetReadDeadline(t time.Time) error {
	_ = e.silent.SetReadDeadline(t) // fails only once the fate has been delivered
	return e.Conn.SetReadDeadline(t)
}

func (e *flowEnd) SetDeadline(t time.Time) error {
	_ = e.SetReadDeadline(t)
	return e.SetWriteDeadline(t)
}

func (e *flowEnd) LocalAddr() net.Addr  { return withHost(e.Conn.LocalAddr(), e.local) }
func (e *flowEnd) RemoteAddr() net.Addr { return withHost(e.Conn.RemoteAddr(), e.remote) }

func withHost(address net.Addr, host netip.Addr) net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(host, address.(*net.TCPAddr).AddrPort().Port()))
}
