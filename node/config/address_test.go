package config

import (
	"strings"
	"testing"
)

// Each address is checked as a listen address and as an address to dial. The table has the expected reason for
// rejecting it in each role, or "" if it is valid.
func TestCheckAddress(t *testing.T) {
	const (
		noHostPort = "not in host:port format"
		badPort    = "port is not a number from 0 to 65535"
		badHost    = "host is not a valid IP address or DNS name"
		undialable = "cannot dial a wildcard or multicast address"
	)
	label := strings.Repeat("a", 63)
	longest := label + "." + label + "." + label + "." + label[:61] // 253 bytes, the maximum for a DNS name
	for _, c := range []struct{ text, listen, dial string }{
		{":7401", "", "missing host"},
		{":0", "", "cannot dial port 0"},
		{"127.0.0.1:7401", "", ""},
		{"127.0.0.1:0", "", "cannot dial port 0"},
		{"[::1]:65535", "", ""},
		{"[2001:db8::1]:1", "", ""},
		{"[fe80::1%eth0]:1", "", "an IPv6 zone is not usable from other hosts"},
		{"[fe80::1%e\n]:1", badHost, "an IPv6 zone is not usable from other hosts"},
		{"localhost:1", "", ""},
		{"host.example.org:1", "", ""},
		{"Host.Example.org:1", "", "not in canonical form (use lowercase and the shortest IPv6 notation)"},
		{"[2001:db8:0::1]:1", "", "not in canonical form (use lowercase and the shortest IPv6 notation)"},
		{"my_host-1:1", "", ""},
		{longest + ":1", "", ""},
		{longest + "a:1", badHost, badHost},
		{label + "a:1", badHost, badHost},
		{"0.0.0.0:1", "", undialable},
		{"[::]:1", "", undialable},
		{"224.0.0.1:1", "", undialable},
		{"[]:1", "brackets are only allowed around an IPv6 address", "brackets are only allowed around an IPv6 address"},
		{"[localhost]:1", "brackets are only allowed around an IPv6 address", "brackets are only allowed around an IPv6 address"},
		{"[127.0.0.1]:1", "brackets are only allowed around an IPv6 address", "brackets are only allowed around an IPv6 address"},
		{"[a:b]:1", badHost, badHost},
		{"::1:7401", noHostPort, noHostPort},
		{"", noHostPort, noHostPort},
		{"7401", noHostPort, noHostPort},
		{"host", noHostPort, noHostPort},
		{"http://host:1", `an address has no scheme, so remove "http://"`, `an address has no scheme, so remove "http://"`},
		{"host:", badPort, badPort},
		{"host:65536", badPort, badPort},
		{"host:-1", badPort, badPort},
		{"host:+1", badPort, badPort},
		{"host:01", badPort, badPort},
		{"host:http", badPort, badPort},
		{"host: 1", badPort, badPort},
		{"256.1.1.1:1", badHost, badHost},
		{"1.2.3:1", badHost, badHost},
		{"012.1.1.1:1", badHost, badHost},
		{"a..b:1", badHost, badHost},
		{"a.:1", badHost, badHost},
		{"-a:1", badHost, badHost},
		{"a-:1", badHost, badHost},
		{"a b:1", badHost, badHost},
		{"a,b:1", badHost, badHost},
		{"user@host:1", badHost, badHost},
		{"hôte:1", badHost, badHost},
	} {
		if got := checkListen(c.text); got != c.listen {
			t.Errorf("checkListen(%q) = %q, want %q", c.text, got, c.listen)
		}
		if got := checkAddress(c.text); got != c.dial {
			t.Errorf("checkAddress(%q) = %q, want %q", c.text, got, c.dial)
		}
	}
}
