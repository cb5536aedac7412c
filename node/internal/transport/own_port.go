package transport

import (
	"net"
	"net/netip"
)

// OwnPortAddresses returns the addresses at which a node reaches its own port, given the address of the listener. For a
// wildcard, those are loopback addresses, which work whatever happens to the host's interfaces.
func OwnPortAddresses(bound string) []string {
	host, port, err := net.SplitHostPort(bound)
	if err != nil {
		return []string{bound} // a custom network can have addresses of any form
	}

	ipv4 := net.JoinHostPort("127.0.0.1", port)
	ipv6 := net.JoinHostPort("::1", port)
	ip, _ := netip.ParseAddr(host) // zero for a host name
	switch {
	case ip == netip.IPv4Unspecified():
		return []string{ipv4}
	case ip == netip.IPv6Unspecified(), host == "":
		// Such a socket usually accepts both families, but the loopback interface may have only one.
		return []string{ipv4, ipv6}
	}
	return []string{bound}
}
