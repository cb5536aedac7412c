package view

import "strings"

// A Relay is a gossip address of a member that passes connections on to the owner of a [Contact].
type Relay struct {
	Address   string // host:port
	Throttled bool   // the relay's rate limit is delaying the owner's connections
}

// relayMark follows a relay's address in a list of paths. As a suffix, it does not hide the address
// family from gRPC, which orders its connection attempts by it.
const relayMark = "/relay"

// Paths returns the ways to connect to the contact's owner. See [Paths].
func (c *Contact) Paths() []string { return Paths(c.Addresses, c.Relays) }

// Paths returns the ways to connect to a member, in the order to try: its first address, its relays,
// and then its other addresses. Use [SplitPath] to dial one.
func Paths(addresses []string, relays []Relay) []string {
	if len(relays) == 0 {
		return addresses
	}
	first := min(1, len(addresses))
	paths := append(make([]string, 0, len(addresses)+len(relays)), addresses[:first]...)
	for _, r := range relays {
		paths = append(paths, r.Address+relayMark)
	}
	return append(paths, addresses[first:]...)
}

// SplitPath returns the address to dial for one of [Paths], and whether it is a relay's.
func SplitPath(path string) (address string, relayed bool) { return strings.CutSuffix(path, relayMark) }
