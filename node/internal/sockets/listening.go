package sockets

import (
	"net"
	"net/netip"
	"slices"
)

// This file asks the operating system whether a socket listens. It must neither connect to the socket nor bind its address,
// because the first can take a server's only connection, and the second can keep it from starting.

// A Presence is what the host's table of listeners says about an address.
type Presence uint8

// The states.
const (
	// PresenceUnknown means that the address may be on another host, or that the table cannot be read.
	PresenceUnknown Presence = iota

	// Absent means that the table has no listener for an address of this host. Connections can still succeed, through
	// NAT rules, or to a UnixPresence socket in another network namespace.
	Absent

	// Present means that a socket listens on the address.
	Present
)

// A listener is a row in the table of TCPPresence listeners.
type listener struct {
	address   netip.Addr
	dualStack bool // it is an IPv6 socket that also accepts IPv4
}

// accepts reports whether l gets the connections to an address of this host.
func (l listener) accepts(to netip.Addr) bool {
	if !l.address.IsUnspecified() {
		return l.address == to
	}
	return l.dualStack || l.address.Is4() == to.Is4()
}

// TCPPresence returns the state of a server that has the given addresses. If that is Present, it also returns the first address
// with a listener.
func TCPPresence(addresses []netip.AddrPort) (Presence, netip.AddrPort) {
	if len(addresses) == 0 {
		return PresenceUnknown, netip.AddrPort{}
	}

	state := Absent
	for _, address := range addresses {
		to := destination(address.Addr())
		if !isLocal(to) {
			state = PresenceUnknown
			continue
		}

		listeners, err := tcpListeners(address.Port())
		if err != nil {
			return PresenceUnknown, netip.AddrPort{}
		}
		if slices.ContainsFunc(listeners, func(l listener) bool { return l.accepts(to) }) {
			return Present, netip.AddrPortFrom(to, address.Port())
		}
	}
	return state, netip.AddrPort{}
}

// destination returns the address that a connection to a reaches, in the form that the table uses.
func destination(a netip.Addr) netip.Addr {
	a = a.Unmap().WithZone("")
	switch a {
	case netip.IPv4Unspecified():
		return netip.AddrFrom4([4]byte{127, 0, 0, 1})
	case netip.IPv6Unspecified():
		return netip.IPv6Loopback()
	}
	return a
}

// isLocal reports whether a is an address of this host.
func isLocal(a netip.Addr) bool {
	if a.IsLoopback() {
		return true
	}

	own, _ := net.InterfaceAddrs() // without them, no other address counts as local
	return slices.ContainsFunc(own, func(candidate net.Addr) bool {
		network, ok := candidate.(*net.IPNet)
		return ok && network.IP.Equal(a.AsSlice())
	})
}
