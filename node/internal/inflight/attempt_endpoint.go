package inflight

import (
	"context"
	"net"

	"google.golang.org/grpc/attributes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/resolver"

	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/pki"
)

// An Endpoint is what the pool must know to connect to a provider's address. Only the node's resolver attaches one, so
// an address that a member advertises cannot supply any of it. gRPC reconnects if it changes, so all of its fields must
// be comparable.
type Endpoint struct {
	Peer       pki.ID         // the node that must be at the address
	Generation int            // changed to force a new connection
	Owner      patience.Owner // nil unless the caller is patient
	Drains     DrainWatcher   // may be nil
	Loopback   OwnRoutes      // nil unless the provider is the node itself
}

// An OwnRoutes connects to the node's own routes. Its connections stay in memory, so they have no TLS handshake.
type OwnRoutes interface {
	DialLoopback(context.Context) (net.Conn, error)
}

type endpointKey struct{}

// At returns a resolver address that carries e.
func (e Endpoint) At(address string) resolver.Address {
	return resolver.Address{Addr: address, Attributes: attributes.New(endpointKey{}, e)}
}

// EndpointOf returns the endpoint among the attributes of an address.
func EndpointOf(a *attributes.Attributes) (Endpoint, bool) {
	e, ok := a.Value(endpointKey{}).(Endpoint)
	return e, ok
}

// DialingEndpoint returns the endpoint that gRPC is connecting to in a dial or a handshake, or the zero value.
func DialingEndpoint(ctx context.Context) Endpoint {
	e, _ := EndpointOf(credentials.ClientHandshakeInfoFromContext(ctx).Attributes)
	return e
}
