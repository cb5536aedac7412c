package config

import (
	"net/netip"
	"strconv"
	"strings"
)

// memberRange holds the member addresses.
var memberRange = netip.MustParsePrefix("127.128.0.0/9")

// MemberPort returns the port of a forward that listens on members:PORT, or "" for any other address.
func (p Rule) MemberPort() string {
	if port, ok := strings.CutPrefix(p.Address, "members:"); ok {
		return port
	}
	return ""
}

// checkMembers returns why a forward cannot listen on members:PORT, or "".
func (p Rule) checkMembers() string {
	switch _, everyone := p.Allow.IDs(); {
	case !p.TCP():
		return `members:PORT requires TCP; use --protocol tcp or protocol = "tcp"`
	case p.MemberPort() == "0":
		return "members:PORT requires a port other than 0, because it must be the same on every machine"
	case everyone:
		return `members:PORT requires roles or IDs in allow; with "*", any member could block another's address`
	case p.Sources != "":
		return "sources does not apply to members:PORT, which only this host can reach"
	case p.Pick != "":
		return "pick does not apply to members:PORT, where each address leads to one member"
	}
	return ""
}

// mayListenAt reports whether p is a forward on members:PORT that listens on the node's own member address, and backend
// may be that address.
func (p Rule) mayListenAt(backend string) bool {
	address, _ := netip.ParseAddrPort(backend) // a name or a socket gives the zero value
	return p.Local && memberRange.Contains(address.Addr()) && strconv.Itoa(int(address.Port())) == p.MemberPort()
}
