package proxy

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"

	"google.golang.org/grpc/peer"

	"github.com/g2g-net/g2g/node/internal/upstream"
)

// Validation rejects a route whose backend has the address of a forward, but it cannot know every name of this host. If
// that forward uses the node's own routes, one call would come back until it reached the limit on concurrent calls.
// That limit is also what bounds a loop through other programs.

var errLoop = errors.New("the backend is one of this node's forwards, so the node's own calls would loop")

// A backendEnd is where a connection to a backend has led.
type backendEnd struct {
	socket   string // the path of a Unix socket, or empty
	address  netip.AddrPort
	sameHost bool // the address is one of this host's
}

// dialNoting returns a dialer for a route's backend that reports where each connection leads.
func dialNoting(dial Dialer, socket string, note func(*backendEnd)) Dialer {
	return func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		if err == nil {
			from, to := addrPortOf(conn.LocalAddr()), addrPortOf(conn.RemoteAddr())
			// A host connects to one of its own addresses from that address.
			note(&backendEnd{socket: socket, address: to, sameHost: to.Addr().IsLoopback() || to.Addr() == from.Addr()})
		}
		return conn, err
	}
}

// addrPortOf returns the IP address and port of a, or the zero value if it has none.
func addrPortOf(a net.Addr) netip.AddrPort {
	if a == nil {
		return netip.AddrPort{}
	}
	parsed, _ := netip.ParseAddrPort(a.String())
	return netip.AddrPortFrom(parsed.Addr().Unmap().WithZone(""), parsed.Port())
}

// checkLoop returns errLoop if the call of ctx comes from this node, and the route's latest connection to its backend has
// ended at a forward that could send the call here again. A check after connecting would be too late, because a forward
// treats every connection as a new tunnel, which would connect again. The first call therefore comes back once.
func (r *Routes) checkLoop(ctx context.Context, rt *route) error {
	if from, ok := peer.FromContext(ctx); !ok || from.Addr.Network() != network {
		return nil // a peer's call may go on through a forward, whose own call is then checked
	}
	return r.loopOf(rt)
}

// loopOf returns errLoop if the route's latest connection to its backend has ended at a forward that uses the node's own
// routes.
// A TCP route therefore keeps refusing until a peer or a test causes a new connection, or the route changes.
func (r *Routes) loopOf(rt *route) error {
	to, forwards := rt.reached.Load(), r.forwards
	if to == nil || forwards == nil {
		return nil
	}
	for _, e := range *forwards.entries.Load() {
		up := e.upstreams.Current()
		atMemberAddress := e.port.members != nil && to.address.Port() == e.port.members.port && e.port.members.listeners.has(to.address.Addr())
		if upstream.IncludesSelf(up.Rule) && (atMemberAddress || to.is(up.Socket(), e.port.address)) {
			return errLoop
		}
	}
	return nil
}

// is reports whether e is the given Unix socket or, if that is empty, the listener with the given address.
func (e *backendEnd) is(socket string, listener netip.AddrPort) bool {
	if socket != "" || e.socket != "" {
		a, errA := os.Stat(socket)
		b, errB := os.Stat(e.socket)
		return errA == nil && errB == nil && os.SameFile(a, b)
	}
	coversHost := listener.Addr().IsUnspecified() && e.sameHost
	return listener.Port() == e.address.Port() && (coversHost || listener.Addr() == e.address.Addr())
}
