package pki

import (
	"strings"
	"testing"
)

// Each canonical address passes CheckAddress and survives a round trip through the binary encoding.
func TestAddressesAccepted(t *testing.T) {
	for _, s := range []string{
		"192.0.2.1:1", "255.255.255.255:65535", "127.0.0.1:7401", "[2001:db8::1]:7401", "[::1]:80", "[fe80::1]:80", "localhost:80",
		"a.example:80", "a_b.example:80", "_srv.example:80", "1a:80", "10.example:80", "0xg:80", "xn--bcher-kva.example:80",
		strings.Repeat("a", 63) + ".example:80", longest + ":65535",
	} {
		if err := CheckAddress(s); err != nil {
			t.Error(err)
			continue
		}
		var w writer
		w.address(s)
		r := reader{b: w}
		if got := r.address(); got != s || r.done() != nil {
			t.Errorf("%q encodes as %x and decodes as %q, %v; want the same address", s, w, got, r.err)
		}
	}
}

// longest is a DNS name of 253 characters.
var longest = strings.Repeat(strings.Repeat("a", 62)+".", 4) + "b"

// CleanAddress converts an address to its canonical form, returns text that it cannot parse unchanged, and is idempotent.
func TestCleanAddress(t *testing.T) {
	for given, want := range map[string]string{
		"Mesh.Example.:7401": "mesh.example:7401", "[2001:DB8:0:0::1]:7401": "[2001:db8::1]:7401", "[::ffff:192.0.2.1]:80": "192.0.2.1:80",
		"LOCALHOST:0": "localhost:0", ":7401": ":7401", "192.0.2.1:80": "192.0.2.1:80", "[a]:1": "[a]:1", "http://X:2": "http://X:2", "X": "X", "a..:1": "a..:1",
		"[::1:80": "[::1:80", "::1:80": "::1:80", "[192.0.2.1]:80": "192.0.2.1:80", "[192.0.2.1:80": "[192.0.2.1:80",
	} {
		if got := CleanAddress(given); got != want || CleanAddress(got) != want {
			t.Errorf("CleanAddress(%q) = %q, want %q, which cleaning again must not change", given, got, want)
		}
	}
}

// CheckAddress rejects an address that is malformed, not canonical or cannot be dialed, and its error names the cause.
func TestAddressesRefused(t *testing.T) {
	for _, c := range []struct{ address, want string }{
		{"", `address "": missing port`},
		{"a.example", `address "a.example": missing port`},
		{"a.example:", `address "a.example:": port "" must be a number from 1 to 65535 without leading zeros`},
		{"a.example:0", `address "a.example:0": port "0" must be a number from 1 to 65535 without leading zeros`},
		{"a.example:65536", `address "a.example:65536": port "65536" must be a number from 1 to 65535 without leading zeros`},
		{"a.example:+80", `address "a.example:+80": port "+80" must be a number from 1 to 65535 without leading zeros`},
		{"a.example:080", `address "a.example:080": port "080" must be a number from 1 to 65535 without leading zeros`},
		{"a.example:http", `address "a.example:http": port "http" must be a number from 1 to 65535 without leading zeros`},
		{":80", `address ":80": host name must be 1 to 253 characters long`},
		{longest + "b:80", `address "` + longest + `b:80": host name must be 1 to 253 characters long`},
		{strings.Repeat("a", 254) + ":65535", `address is too long: 260 characters (maximum 259)`},
		{"A.example:80", `address "A.example:80": host "A.example" is not a valid lowercase DNS name`},
		{"a b:80", `address "a b:80": host "a b" is not a valid lowercase DNS name`},
		{"é.example:80", `address "é.example:80": host "é.example" is not a valid lowercase DNS name`},
		{"a.example.:80", `address "a.example.:80": host "a.example." is not a valid DNS name`},
		{"a..b:80", `address "a..b:80": host "a..b" is not a valid DNS name`},
		{"-a:80", `address "-a:80": host "-a" is not a valid DNS name`},
		{"a-:80", `address "a-:80": host "a-" is not a valid DNS name`},
		{strings.Repeat("a", 64) + ":80", `address "` + strings.Repeat("a", 64) + `:80": host "` + strings.Repeat("a", 64) + `" is not a valid DNS name`},
		{"1.2.3:80", `address "1.2.3:80": host "1.2.3" is neither an IPv4 address nor a DNS name`},
		{"256.1.1.1:80", `address "256.1.1.1:80": host "256.1.1.1" is neither an IPv4 address nor a DNS name`},
		{"0x7f000001:80", `address "0x7f000001:80": host "0x7f000001" is neither an IPv4 address nor a DNS name`},
		{"127.0.0.0x1:80", `address "127.0.0.0x1:80": host "127.0.0.0x1" is neither an IPv4 address nor a DNS name`},
		{"0x:80", `address "0x:80": host "0x" is neither an IPv4 address nor a DNS name`},
		{"0.0.0.0:80", `address "0.0.0.0:80": cannot connect to an unspecified or multicast address`},
		{"224.0.0.1:80", `address "224.0.0.1:80": cannot connect to an unspecified or multicast address`},
		{"[::]:80", `address "[::]:80": cannot connect to an unspecified or multicast address`},
		{"[ff02::1]:80", `address "[ff02::1]:80": cannot connect to an unspecified or multicast address`},
		{"2001:db8::1:80", `address "2001:db8::1:80": an IPv6 address must be enclosed in brackets`},
		{"::1%x:80", `address "::1%x:80": an IPv6 address must be enclosed in brackets`},
		{"[2001:db8::1:80", `address "[2001:db8::1:80": host "[2001:db8::1" is not a canonical IPv6 address`},
		{"[2001:DB8::1]:80", `address "[2001:DB8::1]:80": host "[2001:DB8::1]" is not a canonical IPv6 address`},
		{"[2001:db8:0::1]:80", `address "[2001:db8:0::1]:80": host "[2001:db8:0::1]" is not a canonical IPv6 address`},
		{"[192.0.2.1]:80", `address "[192.0.2.1]:80": host "[192.0.2.1]" is not a canonical IPv6 address`},
		{"[::ffff:127.0.0.1]:80", `address "[::ffff:127.0.0.1]:80": host "[::ffff:127.0.0.1]" is not a canonical IPv6 address`},
		{"[a.example]:80", `address "[a.example]:80": host "[a.example]" is not a canonical IPv6 address`},
		{"[]:80", `address "[]:80": host "[]" is not a canonical IPv6 address`},
		{"[fe80::1%eth0]:80", `address "[fe80::1%eth0]:80": IPv6 zones are not allowed because they are local to one host`},
		{"[fe80::1%\x1b[2J]:80", `address "[fe80::1%\x1b[2J]:80": IPv6 zones are not allowed because they are local to one host`},
	} {
		expectRejected(t, nil, CheckAddress(c.address), c.want)
	}
}

// An address has exactly one binary encoding. Otherwise two different token strings could have the same meaning.
func TestAddressBytesRefused(t *testing.T) {
	const malformed = "malformed address"
	// An encoding is the kind (1 for a name with its length, 4 for IPv4, 6 for IPv6), the host and a two-byte port.
	for _, c := range []struct {
		bytes, want string
	}{
		{"", "truncated input: 0 bytes left, need 1"},
		{"\x00", "unknown address type 0"},
		{"\x05\x00\x50", "unknown address type 5"},
		{"\x04\xc0\x00\x02", "truncated input: 3 bytes left, need 4"},
		{"\x04\xc0\x00\x02\x01\x00", "truncated input: 1 bytes left, need 2"},
		{"\x06\x20\x01\x0d\xb8", "truncated input: 4 bytes left, need 16"},
		{"\x01\x05abcd", "truncated input: 4 bytes left, need 5"},
		{"\x04\xc0\x00\x02\x01\x00\x00", malformed}, // port 0
		{"\x04\x00\x00\x00\x00\x00\x50", malformed}, // 0.0.0.0
		// An IPv4 address mapped to IPv6.
		{"\x06\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\xff\xff\x7f\x00\x00\x01\x00\x50", malformed},
		// Names that are empty, in uppercase, IP addresses, or contain forbidden characters.
		{"\x01\x00\x00\x50", malformed},
		{"\x01\x09Example.a\x00\x50", malformed},
		{"\x01\x09192.0.2.1\x00\x50", malformed},
		{"\x01\x05[::1]\x00\x50", malformed},
		{"\x01\x09a:1.b.c.d\x00\x50", malformed},
		{"\x01\x04\x1b[2J\x00\x50", malformed},
	} {
		r := reader{b: []byte(c.bytes)}
		r.address()
		expectRejected(t, nil, r.done(), c.want)
	}
}
