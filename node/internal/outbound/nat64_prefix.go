package outbound

import (
	"net/netip"
	"slices"

	"github.com/g2g-net/g2g/node/internal/view"
)

const (
	// maxPrefixes limits the prefixes that are taken from one DNS answer. Each costs a connection attempt.
	maxPrefixes = 3

	// reservedByte is the index of the byte that an embedded IPv4 address skips (RFC 6052, section 2.2).
	reservedByte = 8
)

var (
	prefixLengths = []int{96, 64, 56, 48, 40, 32}
	wellKnown     = netip.MustParsePrefix("64:ff9b::/96")

	// markers are the IPv4 addresses of discoveryName.
	markers = []netip.Addr{netip.AddrFrom4([4]byte{192, 0, 0, 170}), netip.AddrFrom4([4]byte{192, 0, 0, 171})}

	// prefixRanges are where a prefix can be. Any other would let a name server choose loopback, link-local or
	// multicast destinations.
	prefixRanges = parsePrefixes("64:ff9b::/96", "64:ff9b:1::/48", "2000::/3", "fc00::/7")

	// special holds the IPv4 ranges that are never translated, although [netip.Addr.IsGlobalUnicast] accepts them.
	special = parsePrefixes("0.0.0.0/8", "192.0.0.0/24", "240.0.0.0/4")

	benchmarking = netip.MustParsePrefix("198.18.0.0/15")
)

func parsePrefixes(texts ...string) (prefixes []netip.Prefix) {
	for _, text := range texts {
		prefixes = append(prefixes, netip.MustParsePrefix(text))
	}
	return prefixes
}

func inAny(prefixes []netip.Prefix, ip netip.Addr) bool {
	return slices.ContainsFunc(prefixes, func(p netip.Prefix) bool { return p.Contains(ip) })
}

// translatable reports whether ip is an IPv4 address that means the same host to a gateway as to this node.
func translatable(ip netip.Addr) bool { return ip.Is4() && ip.IsGlobalUnicast() && !inAny(special, ip) }

// permits reports whether a prefix may carry an IPv4 address. The well-known prefix is only for global addresses
// (RFC 6052, section 3.1).
func permits(prefix netip.Prefix, ip netip.Addr) bool {
	global := view.IsPublic(netip.AddrPortFrom(ip, 0).String()) && !benchmarking.Contains(ip)
	return translatable(ip) && (global || prefix != wellKnown)
}

// positions returns the indexes of the IPv4 address's bytes in an IPv6 address, after a prefix of the given length.
func positions(bits int) (indexes [4]int) {
	next := bits / 8
	for i := range indexes {
		if next == reservedByte {
			next++
		}
		indexes[i] = next
		next++
	}
	return indexes
}

// embed returns the IPv6 address that stands for an IPv4 address under a prefix.
func embed(prefix netip.Prefix, ip netip.Addr) netip.Addr {
	six, four := prefix.Addr().As16(), ip.As4()
	for i, at := range positions(prefix.Bits()) {
		six[at] = four[i]
	}
	return netip.AddrFrom16(six)
}

// extract is the inverse of embed.
func extract(bits int, ip netip.Addr) netip.Addr {
	six := ip.As16()
	var four [4]byte
	for i, at := range positions(bits) {
		four[i] = six[at]
	}
	return netip.AddrFrom4(four)
}

// prefixesIn returns the NAT64 prefixes that the addresses of discoveryName reveal (RFC 7050, section 3).
func prefixesIn(answer []netip.Addr) (prefixes []netip.Prefix) {
	for _, ip := range answer {
		// A prefix may itself contain the bytes of a marker, so the longest match counts.
		i := slices.IndexFunc(prefixLengths, func(bits int) bool { return slices.Contains(markers, extract(bits, ip)) })
		if i < 0 {
			continue
		}
		prefix := netip.PrefixFrom(ip, prefixLengths[i]).Masked()
		inRange := slices.ContainsFunc(prefixRanges, func(r netip.Prefix) bool { return r.Contains(ip) && r.Bits() <= prefix.Bits() })
		if inRange && !slices.Contains(prefixes, prefix) && len(prefixes) < maxPrefixes {
			prefixes = append(prefixes, prefix)
		}
	}
	return prefixes
}
