package direct

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
)

const (
	// AddressSize is the size of an IP address and port on the wire.
	AddressSize = 18
	minPort     = 1024
)

// reserved holds the ranges that are neither private nor hosts on the internet. Some lead to a cloud's
// own services, or embed an IPv4 address that may be private.
var reserved = []string{
	"0.0.0.0/8", "168.63.129.16/32", "192.0.0.0/24", "198.18.0.0/15", "240.0.0.0/4",
	"::/3", "2001::/32", "2002::/16", "4000::/2", "8000::/1",
}

// dialable reports whether a peer or relay may have this node dial an address.
func dialable(a netip.AddrPort) bool {
	return a.IsValid() && a.Port() >= minPort && view.IsPublic(a.String()) &&
		!slices.ContainsFunc(reserved, func(p string) bool { return netip.MustParsePrefix(p).Contains(a.Addr()) })
}

// AppendAddress appends the wire form of an address.
func AppendAddress(b []byte, a netip.AddrPort) []byte {
	ip := a.Addr().As16()
	return binary.BigEndian.AppendUint16(append(b, ip[:]...), a.Port())
}

// ParseAddress is the inverse of [AppendAddress].
func ParseAddress(b [AddressSize]byte) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom16([16]byte(b[:16])).Unmap(), binary.BigEndian.Uint16(b[16:]))
}

type ownPortKey struct{}

// WithOwnPort makes [Dial] reserve the local port. Otherwise, the kernel may share it with connections
// to other hosts, and [DialFrom] could not bind it.
func WithOwnPort(ctx context.Context) context.Context {
	return context.WithValue(ctx, ownPortKey{}, true)
}

// Dial opens a TCP connection.
//
// Like all sockets of a node, it uses Go's ordinary system calls. Each of those wakes Go's monitor thread, so raw
// calls would save an idle node about a quarter of its CPU time. However, that thread also preempts long
// computations, and raw calls raise the tail latency of service calls during replication.
// BenchmarkTailLatency in cmd/e2e measures that.
func Dial(ctx context.Context, address string) (net.Conn, error) {
	d := net.Dialer{ControlContext: reportRefusalAtOnce}
	if ctx.Value(ownPortKey{}) != nil {
		d.LocalAddr = &net.TCPAddr{}
	}
	conn, err := d.DialContext(ctx, "tcp", address)
	if op, ok := errors.AsType[*net.OpError](err); ok {
		op.Source = nil // it would be printed as ":0"
	}
	return conn, err
}

// A Dialer opens a connection from the local address and port of another.
type Dialer func(ctx context.Context, from net.Conn, to netip.AddrPort) (net.Conn, error)

// DialFrom is the [Dialer] for the connections of [Dial].
func DialFrom(ctx context.Context, from net.Conn, to netip.AddrPort) (net.Conn, error) {
	tcp, ok := from.(*net.TCPConn)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	d := net.Dialer{LocalAddr: from.LocalAddr(), Control: func(_, _ string, c syscall.RawConn) (err error) {
		controlErr := c.Control(func(fd uintptr) { err = sharePort(fd) })
		return cmp.Or(controlErr, err)
	}}
	// The existing socket must allow sharing its port too.
	if raw, err := tcp.SyscallConn(); err == nil {
		_ = d.Control("", "", raw) // after a failure, the dial fails too
	}
	return d.DialContext(ctx, "tcp", to.String())
}

type dialLimitKey struct{}

// WithDialLimit returns a context in which the node's dialer gives each address the given time to connect.
func WithDialLimit(ctx context.Context, limit time.Duration) context.Context {
	return context.WithValue(ctx, dialLimitKey{}, limit)
}

// DialLimit returns the limit that [WithDialLimit] has set, or zero.
func DialLimit(ctx context.Context) time.Duration {
	limit, _ := ctx.Value(dialLimitKey{}).(time.Duration)
	return limit
}
