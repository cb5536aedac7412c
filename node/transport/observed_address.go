package transport

import (
	"context"
	"net"
	"net/netip"

	"google.golang.org/grpc/peer"
)

// ObservedHost returns the caller's IP address as this node sees it, without a zone or IPv4
// mapping. It returns "" if the connection has no IP address.
func ObservedHost(ctx context.Context) string {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return ""
	}
	host := hostOf(p.Addr)
	if !host.IsValid() {
		return ""
	}
	return host.String()
}

// hostOf returns the IP address in a, or the zero Addr if there is none.
func hostOf(a net.Addr) netip.Addr {
	if a == nil {
		return netip.Addr{}
	}
	if t, ok := a.(*net.TCPAddr); ok {
		return plain(t.AddrPort().Addr())
	}
	at, err := netip.ParseAddrPort(a.String())
	if err != nil {
		return netip.Addr{}
	}
	return plain(at.Addr())
}

func plain(a netip.Addr) netip.Addr { return a.Unmap().WithZone("") }
