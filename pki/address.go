package pki

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
)

// MaxAddress is the maximum length of an address: a 253-character DNS name, a colon and a port.
const MaxAddress = 253 + 1 + 5

// CheckAddress returns an error unless s is a dialable host:port address in canonical form. The
// host must be an IPv4 address, a bracketed IPv6 address or a DNS name, and the port must be
// between 1 and 65535. Canonical addresses can be compared as strings; see [CleanAddress].
func CheckAddress(s string) error {
	if len(s) > MaxAddress {
		return fmt.Errorf("address is too long: %d characters (maximum %d)", len(s), MaxAddress)
	}
	_, _, err := splitAddress(s)
	if err != nil {
		return fmt.Errorf("address %q: %w", s, err)
	}
	return nil
}

// CleanAddress converts s to the canonical form that [CheckAddress] requires. It lowercases a DNS
// name, removes its trailing dot, and writes an IP address in its shortest form. It removes brackets
// around an IPv4 address, so that a template such as "[$IP]:7401" works for both address families.
// If s cannot be parsed, it is returned unchanged.
func CleanAddress(s string) string {
	colon := strings.LastIndexByte(s, ':')
	if colon < 0 || strings.Trim(s[colon+1:], "0123456789") != "" {
		return s
	}
	host, port := s[:colon], s[colon:]
	inner, bracketed := strings.CutPrefix(host, "[") // only an IP address is in brackets
	if !bracketed {
		if name := strings.ToLower(strings.TrimSuffix(host, ".")); checkHostName(name) == nil {
			return name + port
		}
		return s
	}
	ip, err := netip.ParseAddr(strings.TrimSuffix(inner, "]"))
	switch {
	case err != nil || !strings.HasSuffix(inner, "]"):
		return s
	case ip.Unmap().Is4():
		return ip.Unmap().String() + port
	}
	return "[" + ip.String() + "]" + port
}

// splitAddress splits a canonical address into its host, without brackets, and its port. It returns
// an error if s is not canonical or cannot be dialed.
func splitAddress(s string) (host string, port uint16, err error) {
	host, digits, found := strings.CutLast(s, ":")
	if !found {
		return "", 0, fmt.Errorf("missing port")
	}
	number, err := strconv.ParseUint(digits, 10, 16)
	if err != nil || number == 0 || strconv.FormatUint(number, 10) != digits {
		return "", 0, fmt.Errorf("port %q must be a number from 1 to 65535 without leading zeros", digits)
	}

	if inner, ok := strings.CutPrefix(host, "["); ok {
		ip, err := netip.ParseAddr(strings.TrimSuffix(inner, "]"))
		isIPv6 := err == nil && strings.HasSuffix(inner, "]") && ip.Is6() && !ip.Is4In6()
		if !isIPv6 || "["+ip.String()+"]" != host {
			return "", 0, fmt.Errorf("host %q is not a canonical IPv6 address", host)
		}
		return ip.String(), uint16(number), checkIP(ip)
	}

	if ip, err := netip.ParseAddr(host); err == nil {
		if !ip.Is4() {
			return "", 0, fmt.Errorf("an IPv6 address must be enclosed in brackets")
		}
		return host, uint16(number), checkIP(ip)
	}
	return host, uint16(number), checkHostName(host)
}

// checkIP rejects addresses that cannot identify another machine. It also rejects a zone, which
// could hold any characters.
func checkIP(a netip.Addr) error {
	switch {
	case a.Zone() != "":
		return errors.New("IPv6 zones are not allowed because they are local to one host")
	case a.IsUnspecified() || a.IsMulticast():
		return errors.New("cannot connect to an unspecified or multicast address")
	}
	return nil
}

// checkHostName returns an error unless host is a lowercase DNS name without a trailing dot.
func checkHostName(host string) error {
	if host == "" || len(host) > 253 {
		return fmt.Errorf("host name must be 1 to 253 characters long")
	}
	labels := strings.Split(host, ".")
	for _, label := range labels {
		if label == "" || len(label) > 63 || label[0] == '-' || label[len(label)-1] == '-' {
			return fmt.Errorf("host %q is not a valid DNS name", host)
		}
		for _, c := range []byte(label) {
			if (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' && c != '_' {
				return fmt.Errorf("host %q is not a valid lowercase DNS name", host)
			}
		}
	}
	// Some resolvers treat a name whose last label is numeric as an IPv4 address.
	last := labels[len(labels)-1]
	digits, hasHexPrefix := strings.CutPrefix(last, "0x")
	isDecimal := strings.Trim(last, "0123456789") == ""
	isHex := hasHexPrefix && strings.Trim(digits, "0123456789abcdef") == ""
	if isDecimal || isHex {
		return fmt.Errorf("host %q is neither an IPv4 address nor a DNS name", host)
	}
	return nil
}

// The first byte of an address in binary form is the kind of its host.
const (
	hostIPv4 = 4
	hostIPv6 = 6
	hostName = 1
)

// address appends an address in binary form: kind, host and port. s must have passed CheckAddress.
func (w *writer) address(s string) {
	host, port, _ := splitAddress(s) // cannot fail for a checked address
	a, err := netip.ParseAddr(host)
	switch {
	case err != nil: // not an IP address
		w.u8(hostName)
		w.short([]byte(host))
	case a.Is4():
		w.u8(hostIPv4)
		w.raw(a.AsSlice())
	default:
		w.u8(hostIPv6)
		w.raw(a.AsSlice())
	}
	w.u16(port)
}

// address reads an address, and accepts only the encoding that writer produces. Its errors do not
// quote the input.
func (r *reader) address() string {
	before := r.b
	var host string
	switch kind := r.u8(); kind {
	case hostName:
		host = string(r.short())
	case hostIPv4:
		host = netip.AddrFrom4([4]byte(r.raw(4))).String()
	case hostIPv6:
		host = "[" + netip.AddrFrom16([16]byte(r.raw(16))).String() + "]"
	default:
		r.fail(fmt.Errorf("unknown address type %d", kind))
	}
	s := host + ":" + strconv.Itoa(int(r.u16()))
	if r.err != nil {
		return ""
	}

	// Encode the address again and compare that with the bytes that were read. For an invalid
	// address, canonical stays empty and therefore differs.
	var canonical writer
	if CheckAddress(s) == nil {
		canonical.address(s)
	}
	consumed := before[:len(before)-len(r.b)]
	if !bytes.Equal(consumed, canonical) {
		r.fail(errors.New("malformed address"))
	}
	return s
}
