package node

import (
	"context"
	"net"

	"github.com/g2g-net/g2g/node/internal/proxy"
)

// An Addr is the [net.Addr] of a listener from [Node.Listen], and of both ends of its connections and of
// those from [Node.DialContext]. Its String method returns an address that DialContext accepts, unless
// Service is empty.
type Addr struct {
	ID      ID     // the member, authenticated by the TLS handshake
	Service string // empty at the end that dialed
}

// Network returns "g2g".
func (a Addr) Network() string { return proxy.Addr(a).Network() }

// String returns ID:SERVICE. It shows the service port_80 as 80, and no service as 0.
func (a Addr) String() string { return proxy.Addr(a).String() }

func publicAddr(a proxy.Addr) net.Addr { return Addr(a) }

// Listen advertises a TCP service and returns a listener for its connections. Members connect with
// [Node.DialContext], a TCP forward or "g2g connect". No port is opened on the host. A number stands for
// a service name, so "80" listens on the service port_80, which an http URL without a port reaches.
//
// The allow list is required. Allow("*") accepts every member, and Allow("role:web") only the holders
// of a role. The list also applies to this node. A connection ends when its caller is evicted or no longer
// allowed; see [Node.SetAllow]. [CallerOf] identifies the caller.
//
// Listen works at any time from Options.Setup on. It returns [ErrInvalid] for an invalid argument,
// [ErrNoPort] in client mode, and [syscall.EADDRINUSE] if the node already provides the service. When
// the node stops, Accept returns [net.ErrClosed].
func (n *Node) Listen(service string, allow AllowList) (net.Listener, error) {
	return n.instance().Services.ListenFor(service, allow, publicAddr)
}

// DialContext connects to a listener or TCP route of a member. It has the signature that [net/http.Transport]
// and most other libraries accept. The network must be "tcp", and the address has the form PEER:SERVICE:
//
//	birch:80          the member with a name, an ID or an ID prefix, which can be this node
//	role:db:postgres  the nearest other provider that holds the role db
//	*:cache?zone=eu   the nearest other provider, here with the tag zone=eu
//
// Names resolve as in [Node.Dial]. With *, any member can be the provider.
//
// The context applies only to the dial. The connection supports deadlines and CloseWrite, and outlives
// certificate rotations. Its Close method does not block, and the node goes on sending what was written;
// [Node.Close] waits for that. As with TCP, a peer that keeps writing to the closed connection gets an
// error, and can lose what it has not read. If the connection breaks, Read returns an error other than [io.EOF].
//
// The error is a [net.OpError] that wraps the context's error, or one of these:
//
//   - [ErrInvalid] if the address is malformed;
//   - [ErrNoPeer], [ErrAmbiguous] or [ErrNoPort] if PEER does not name one server-mode member;
//   - [ErrRefused] if an allow list refuses the connection, or this node is no longer a member;
//   - [ErrUnreachable] if no provider responds, or the member does not provide the service;
//   - [ErrBusy] if there are too many connections.
func (n *Node) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	return n.instance().Services.DialContext(ctx, network, address, publicAddr)
}

// CallerOf returns the member that dialed a connection from [Node.Listen], with its present roles. It
// reports false for any other connection.
func CallerOf(conn net.Conn) (Caller, bool) {
	switch c := conn.(type) {
	case *proxy.Accepted:
		m, roles := c.Caller()
		return Caller{ID: m.ID, Mode: m.Mode(), Roles: roles}, true
	case interface{ NetConn() net.Conn }: // such as *tls.Conn
		return CallerOf(c.NetConn())
	}
	return Caller{}, false
}

type connKey struct{}

// ConnContext returns a context from which [CallerFrom] reads the caller of conn. Set it as the
// ConnContext field of a [net/http.Server], and pass the context of a request to CallerFrom.
func ConnContext(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conn)
}
