// Package loopback marks the address at which a balancer finds its own node. A connection to that address stays in memory,
// so it has no TLS handshake. The package must not open or serve connections; package proxy does.
package loopback

import (
	"context"
	"net"

	"google.golang.org/grpc/credentials"
)

// A Dialer connects to the node's own routes. It must be comparable.
type Dialer interface {
	DialLoopback(context.Context) (net.Conn, error)
}

// Key is the key of a [Dialer] among the attributes of an address. Only the node's resolver sets attributes, so no
// address that a member advertises can have one.
type Key struct{}

// DialerOf returns the Dialer of the address that gRPC is connecting to, or nil if that is a peer's address.
func DialerOf(ctx context.Context) Dialer {
	d, _ := credentials.ClientHandshakeInfoFromContext(ctx).Attributes.Value(Key{}).(Dialer)
	return d
}
