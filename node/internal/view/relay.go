package view

import (
	"net/netip"
	"slices"
	"strings"
)

// A Relay is the gossip address of a member that forwards connections to the owner of a [MemberRecord].
//
// A member record lists relays separately from the node's own addresses. Those also feed the address cache and the
// detection of duplicate identities, and a node without the relay feature flag would dial a relay without asking
// for the edge.
//
// The edge announces Throttled, not the relay. Every caller has the edge's member record, but in a large network it
// may not have the relay's.
type Relay struct {
	Address   string // host:port
	Throttled bool   // the relay's rate limit is delaying the owner's connections
}

// relayMark follows a relay's address in a list of paths. As a suffix, it does not hide the address
// family from gRPC, which orders its connection attempts by it.
const relayMark = "/relay"

// Paths returns the ways to connect to the record's owner. See [Paths].
func (c *MemberRecord) Paths() []string { return Paths(c.Addresses, c.Relays) }

// Paths returns the ways to connect to a member, in the order to try: its first address, its first
// public IPv4 address, its relays, and then its other addresses. Use [SplitPath] to dial one.
func Paths(addresses []string, relays []Relay) []string {
	if len(relays) == 0 {
		return addresses
	}
	isPublicIPv4 := func(a string) bool { return IsPublic(a) && a[0] != '[' } // an IPv6 host is in brackets
	public := slices.IndexFunc(addresses, isPublicIPv4)
	var paths, others []string
	for i, a := range addresses {
		if i == 0 || i == public {
			paths = append(paths, a)
		} else {
			others = append(others, a)
		}
	}
	for _, r := range relays {
		paths = append(paths, r.Address+relayMark)
	}
	return append(paths, others...)
}

// sharedSpace is the range of carrier-grade NAT (RFC 6598).
var sharedSpace = netip.MustParsePrefix("100.64.0.0/10")

// IsPublic reports whether the host in host:port is a DNS name or is routed on the internet.
func IsPublic(address string) bool {
	a, err := netip.ParseAddrPort(address)
	if err != nil {
		return true // a DNS name
	}
	ip := a.Addr().Unmap()
	return ip.IsGlobalUnicast() && !ip.IsPrivate() && !sharedSpace.Contains(ip)
}

// SplitPath returns the address to dial for one of [Paths], and whether it is a relay's.
func SplitPath(path string) (address string, relayed bool) { return strings.CutSuffix(path, relayMark) }
