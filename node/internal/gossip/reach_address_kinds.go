package gossip

import (
	"net/netip"
	"slices"
)

// families is a set of IP versions.
type families uint8

const (
	ipv4 families = 1 << iota
	ipv6
)

// ipOf returns the IP address in host:port. It reports false for a DNS name.
func ipOf(address string) (netip.Addr, bool) {
	a, err := netip.ParseAddrPort(address)
	return a.Addr().Unmap(), err == nil
}

// familyOf returns the IP version of an address. A DNS name may have both.
func familyOf(address string) families {
	switch ip, ok := ipOf(address); {
	case !ok:
		return ipv4 | ipv6
	case ip.Is4():
		return ipv4
	}
	return ipv6
}

func familiesOf(addresses []string) (all families) {
	for _, a := range addresses {
		all |= familyOf(a)
	}
	return all
}

// sameSubnet reports whether address is in the /24 or /48 of any of others.
func sameSubnet(address string, others []string) bool {
	ip, ok := ipOf(address)
	if !ok {
		return slices.Contains(others, address)
	}
	subnet := netip.PrefixFrom(ip, 48)
	if ip.Is4() {
		subnet = netip.PrefixFrom(ip, 24)
	}
	return slices.ContainsFunc(others, func(other string) bool {
		ip, ok := ipOf(other)
		return ok && subnet.Contains(ip)
	})
}
