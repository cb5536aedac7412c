package sockets

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"syscall"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/pki"
)

// Each member has a loopback address. A route connects from it to its backend on that member's behalf, so that the
// backend can distinguish its callers. A forward on members:PORT listens on it, and leads to that member.
//
// Nothing must authenticate a member by its address: a member can choose a key whose address collides with another's,
// and any local process can bind any of them.

// Members get the addresses of 127.128.0.0/9, except for the first, [CheckAddress] and the broadcast address.
const (
	first = 0x7F800002 // 127.128.0.2
	last  = 0x7FFFFFFE // 127.255.255.254
)

// CheckAddress is the address of a route's own tests of its backend. A firewall that blocks the members' range therefore
// fails the tests too, and a backend that penalizes empty connections penalizes no member and no local client.
var CheckAddress = netip.AddrFrom4([4]byte{127, 128, 0, 1})

// MemberAddress returns the address of a member. Backends keep it in their logs and settings, so the function must never change.
func MemberAddress(id pki.ID) netip.Addr {
	sum := sha256.Sum256(id[:])
	offset := binary.BigEndian.Uint32(sum[:]) % (last - first + 1)

	var ip [4]byte
	binary.BigEndian.PutUint32(ip[:], first+offset)
	return netip.AddrFrom4(ip)
}

// AddressRivals returns a test for the members that have the address of one of ids, without being among them.
func AddressRivals(ids []pki.ID) func(pki.ID) bool {
	given := map[pki.ID]bool{}
	addresses := map[netip.Addr]bool{}
	for _, id := range ids {
		given[id] = true
		addresses[MemberAddress(id)] = true
	}
	return func(id pki.ID) bool { return addresses[MemberAddress(id)] && !given[id] }
}

// DialFrom returns a function that opens TCP connections from source.
func DialFrom(source netip.Addr) func(ctx context.Context, address string) (net.Conn, error) {
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: source.AsSlice()}, Control: deferPortChoice}
	return func(ctx context.Context, address string) (net.Conn, error) {
		return d.DialContext(ctx, "tcp4", address)
	}
}

// ReservePort opens a port at [CheckAddress]. That fails if a server has bound the wildcard address, and keeps one from doing so.
func ReservePort(port string, listen func(network, address string) (net.Listener, error)) (net.Listener, error) {
	l, err := listen("tcp", net.JoinHostPort(CheckAddress.String(), port))
	if base.IsErrno(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("%w: a server binds the wildcard address at port %s, or another node on this host has members:%[2]s; "+
			"make the server bind only 127.0.0.1 or this node's member address", syscall.EADDRINUSE, port)
	}
	return l, err
}

// CheckMemberAddresses returns an error if this host cannot bind the addresses. By default, macOS and the BSDs have only 127.0.0.1.
func CheckMemberAddresses() error {
	// Test a member's address, because an alias for CheckAddress alone would not be enough.
	l, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: MemberAddress(pki.ID{}).AsSlice()})
	if err != nil {
		return fmt.Errorf("this host cannot bind the addresses in 127.128.0.0/9: %w", err)
	}
	return l.Close()
}
