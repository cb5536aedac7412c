package config

import (
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"

	"github.com/g2g-net/g2g/pki"
)

const (
	addressRule = "The host must be an IP address or a DNS name, and the port must be between 1 and 65535. " +
		"Put IPv6 addresses in brackets"
	listenRule = "The host must be an IP address or a DNS name; omit it to listen on all interfaces. " +
		"Put IPv6 addresses in brackets. Port 0 picks a free port"
)

var urlScheme = regexp.MustCompile(`^[a-zA-Z][a-zA-Z0-9+]*://`)

// checkListen returns why text is not a valid listen address, or "" if it is one.
func checkListen(text string) string {
	host, _, reason := splitAddress(text)
	if reason != "" || host == "" {
		return reason
	}
	return checkHost(host)
}

// checkAddress returns why text is not an address that others can dial, or "" if it is one. It
// allows loopback addresses, for networks that run on one machine.
func checkAddress(text string) string {
	host, port, reason := splitAddress(text)
	switch {
	case reason != "":
		return reason
	case port == 0:
		return "cannot dial port 0"
	case host == "":
		return "missing host"
	}

	if ip, err := netip.ParseAddr(host); err == nil {
		switch {
		case ip.Zone() != "":
			return "an IPv6 zone is not usable from other hosts"
		case ip.IsUnspecified(), ip.IsMulticast():
			return "cannot dial a wildcard or multicast address"
		}
	}

	if reason := checkHost(host); reason != "" {
		return reason
	}
	if pki.CheckAddress(text) != nil {
		return "not in canonical form (use lowercase and the shortest IPv6 notation)"
	}
	return ""
}

// splitAddress splits an address into host and port. The port must be decimal, without a sign or
// leading zeros, so that addresses can be compared as strings.
func splitAddress(text string) (host string, port int, reason string) {
	if scheme := urlScheme.FindString(text); scheme != "" {
		return "", 0, "an address has no scheme, so remove " + quoted(scheme)
	}

	host, digits, err := net.SplitHostPort(text)
	if err != nil {
		return "", 0, "not in host:port format"
	}
	number, err := strconv.ParseUint(digits, 10, 16)
	if err != nil || strconv.FormatUint(number, 10) != digits {
		return "", 0, "port is not a number from 0 to 65535"
	}
	// Brackets are only for IPv6, but SplitHostPort also accepts "[a]:1".
	if strings.HasPrefix(text, "[") && !strings.Contains(host, ":") {
		return "", 0, "brackets are only allowed around an IPv6 address"
	}
	return host, int(number), ""
}

// checkHost returns why host is neither an IP address nor a DNS name, or "" if it is one.
func checkHost(host string) string {
	const bad = "host is not a valid IP address or DNS name"
	if ip, err := netip.ParseAddr(host); err == nil {
		if strings.ContainsFunc(ip.Zone(), func(r rune) bool { return !isHostRune(r) && r != '.' }) {
			return bad
		}
		return ""
	}
	if len(host) > 253 { // the maximum length of a DNS name
		return bad
	}
	labels := strings.Split(host, ".")
	for _, label := range labels {
		if !isLabel(label) {
			return bad
		}
	}
	// A numeric last label is a mistyped IPv4 address: no top-level domain is numeric.
	if strings.Trim(labels[len(labels)-1], "0123456789") == "" {
		return bad
	}
	return ""
}

// isLabel reports whether resolvers accept a DNS label. It allows '_' for container networks.
func isLabel(label string) bool {
	if label == "" || len(label) > 63 || label[0] == '-' || label[len(label)-1] == '-' {
		return false
	}
	return !strings.ContainsFunc(label, func(r rune) bool { return !isHostRune(r) })
}

func isHostRune(r rune) bool {
	return (r >= 'a' && r <= 'z') || (r >= 'A' && r <= 'Z') || (r >= '0' && r <= '9') || r == '-' || r == '_'
}
