package proxy

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
)

// resolveEvery is the pause between two lookups of the name of a gRPC backend.
const resolveEvery = 10 * time.Second

// A Resolver returns the addresses that host:port stands for now, or none if they are not known.
type Resolver func(ctx context.Context, address string) []netip.AddrPort

// hasHostName reports whether the backend is named by DNS.
func (r *route) hasHostName() bool {
	_, err := netip.ParseAddrPort(r.Address)
	return err != nil && r.Socket() == ""
}

// followName moves new calls away from the addresses that the name of a gRPC backend has lost, until ctx ends. A connection
// would otherwise last as long as the old server runs. Calls in flight continue, and a failed lookup changes nothing.
func (r *route) followName(ctx context.Context, resolve Resolver) {
	for base.Sleep(ctx, resolveEvery) {
		addresses := resolve(ctx, r.Address)
		if len(addresses) == 0 {
			continue
		}

		lost := func(remote net.Addr) bool {
			at := addrPortOf(remote)
			return at.IsValid() && !slices.Contains(addresses, at)
		}
		r.backend.abandon(lost)
		r.dismissConnectionsTo(lost)
	}
}
