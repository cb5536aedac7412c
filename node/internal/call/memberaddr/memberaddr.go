// Package memberaddr gives each member a loopback address. A route connects from it to its backend on that member's behalf,
// so that the backend can distinguish its callers. A forward on members:PORT listens on it, and leads to that member.
//
// Nothing must authenticate a member by its address: a member can choose a key whose address collides with another's,
// and any local process can bind any of them.
package memberaddr

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"syscall"

	"github.com/g2g-net/g2g/node/internal/base/errno"
	"github.com/g2g-net/g2g/pki"
)

// Members get the addresses of 127.128.0.0/9, except for the first, [ForChecks] and the broadcast address.
const (
	first = 0x7F800002 // 127.128.0.2
	last  = 0x7FFFFFFE // 127.255.255.254
)

// ForChecks is the address of a route's own tests of its backend. A firewall that blocks the members' range therefore
// fails the tests too, and a backend that penalizes empty connections penalizes no member and no local client.
var ForChecks = netip.AddrFrom4([4]byte{127, 128, 0, 1})

// Of returns the address of a member. Backends keep it in their logs and settings, so the function must never change.
func Of(id pki.ID) netip.Addr {
	sum := sha256.Sum256(id[:])
	offset := binary.BigEndian.Uint32(sum[:]) % (last - first + 1)

	var ip [4]byte
	binary.BigEndian.PutUint32(ip[:], first+offset)
	return netip.AddrFrom4(ip)
}

// Rivals returns a test for the members that have the address of one of ids, without being among them.
func Rivals(ids []pki.ID) func(pki.ID) bool {
	given := map[pki.ID]bool{}
	addresses := map[netip.Addr]bool{}
	for _, id := range ids {
		given[id] = true
		addresses[Of(id)] = true
	}
	return func(id pki.ID) bool { return addresses[Of(id)] && !given[id] }
}

// Dialer returns a function that opens TCP connections from source.
func Dialer(source netip.Addr) func(ctx context.Context, address string) (net.Conn, error) {
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: source.AsSlice()}, Control: deferPortChoice}
	return func(ctx context.Context, address string) (net.Conn, error) {
		return d.DialContext(ctx, "tcp4", address)
	}
}

// Reserve opens a port at [ForChecks]. That fails if a server has bound the wildcard address, and keeps one from doing so.
func Reserve(port string, listen func(network, address string) (net.Listener, error)) (net.Listener, error) {
	l, err := listen("tcp", net.JoinHostPort(ForChecks.String(), port))
	if errno.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("%w: a server binds the wildcard address at port %s, or another node on this host has members:%[2]s; "+
			"make the server bind only 127.0.0.1 or this node's member address", syscall.EADDRINUSE, port)
	}
	return l, err
}

// CheckHost returns an error if this host cannot bind the addresses. By default, macOS and the BSDs have only 127.0.0.1.
func CheckHost() error {
	// Test a member's address, because an alias for ForChecks alone would not be enough.
	l, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: Of(pki.ID{}).AsSlice()})
	if err != nil {
		return fmt.Errorf("this host cannot bind the addresses in 127.128.0.0/9: %w", err)
	}
	return l.Close()
}
