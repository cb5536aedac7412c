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
	if p, ok := peer.FromContext(ctx); ok && hostOf(p.Addr).IsValid() {
		return hostOf(p.Addr).String()
	}
	return ""
}

// hostOf returns the IP address in a, or the zero Addr if there is none.
func hostOf(a net.Addr) netip.Addr { return plain(addrPortOf(a).Addr()) }

// addrPortOf returns the IP address and port in a, or the zero AddrPort if there are none.
func addrPortOf(a net.Addr) (at netip.AddrPort) {
	if t, ok := a.(*net.TCPAddr); ok {
		return t.AddrPort()
	} else if a != nil {
		at, _ = netip.ParseAddrPort(a.String()) // zero on error
	}
	return at
}

// plain returns a without an IPv6 zone or IPv4 mapping, so that equal hosts compare equal.
func plain(a netip.Addr) netip.Addr { return a.Unmap().WithZone("") }
