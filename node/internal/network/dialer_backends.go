package network

import (
	"context"
	"net"
	"net/netip"
)

// DialBackend connects to the host:port of a route's backend. It tries the addresses of a name in the resolver's order,
// because a backend may treat those of localhost differently. Only ctx limits the attempts.
func (d *Dialer) DialBackend(ctx context.Context, address string) (net.Conn, error) {
	addresses, err := d.backendNames.expandInOrder(ctx, address)
	if err != nil {
		return nil, err
	}
	return dialFirst(ctx, addresses, d.Connect)
}

// ResolveBackend returns the addresses that DialBackend would try. It returns none if the lookup fails, or if the node
// leaves names to Options.Dial.
func (d *Dialer) ResolveBackend(ctx context.Context, address string) (resolved []netip.AddrPort) {
	addresses, _ := d.backendNames.expandInOrder(ctx, address) // a dial reports the error
	for _, text := range addresses {
		if a, err := netip.ParseAddrPort(text); err == nil {
			resolved = append(resolved, a)
		}
	}
	return resolved
}
