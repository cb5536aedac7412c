package sockets

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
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

// MaxMemberListeners limits the addresses on which one forward listens.
const MaxMemberListeners = 256

// A Holder is a member that the allow list of a forward accepts, and that is neither evicted nor expired. It need not be
// running.
type Holder struct {
	ID     pki.ID
	Name   string // empty if it is not known
	Joined int64  // in Unix seconds; 0 if it is not known

	Self     bool
	Client   bool // it has joined in client mode, so it accepts no connections
	Standing bool // it has joined with a standing token, so it has probably been replaced if it is not running
	Running  bool

	// Verified is true once the node has asked the network for the members that joined before this one. Until then, one of
	// them may have the same address.
	Verified bool
}

// Label returns the holder's name, or its short ID if that is not known.
func (h Holder) Label() string { return cmp.Or(h.Name, h.ID.Short()) }

// Holders holds those of one allow list.
type Holders map[pki.ID]Holder

// An Assignment is an address and the holders that have it, oldest first. There is at least one.
type Assignment struct {
	Address netip.Addr
	Holders []Holder
}

// Contested reports whether several holders have the address, which must then lead to none of them. A member can choose
// a key that gives it another's address. Preferring the older holder would trust a date that the member of a standing
// token writes itself.
func (a Assignment) Contested() bool { return len(a.Holders) > 1 }

// AssignAddresses groups holders by address. It omits the addresses that only clients have. Those of running holders come first and
// otherwise those of older ones, so that a forward at its limit keeps the listeners that are in use.
func AssignAddresses(holders Holders) []Assignment {
	byAge := func(a, b Holder) int { return cmp.Or(cmp.Compare(a.Joined, b.Joined), a.ID.Compare(b.ID)) }
	byAddress := map[netip.Addr][]Holder{}
	for _, h := range slices.SortedFunc(maps.Values(holders), byAge) {
		address := MemberAddress(h.ID)
		byAddress[address] = append(byAddress[address], h)
	}

	var running, absent []Assignment
	for address, group := range byAddress {
		switch a := (Assignment{Address: address, Holders: group}); {
		case !slices.ContainsFunc(group, func(h Holder) bool { return !h.Client }):
		case slices.ContainsFunc(group, func(h Holder) bool { return h.Running }):
			running = append(running, a)
		default:
			absent = append(absent, a)
		}
	}

	byOldestHolder := func(a, b Assignment) int { return byAge(a.Holders[0], b.Holders[0]) }
	slices.SortFunc(running, byOldestHolder)
	slices.SortFunc(absent, byOldestHolder)
	return append(running, absent...)
}
