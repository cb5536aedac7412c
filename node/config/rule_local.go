package config

import (
	"errors"
	"fmt"
	"net/netip"
	"path"
	"path/filepath"
	"regexp"
	"strings"
)

// maxSocketPath limits a Unix socket's path, in bytes. Every system allows that many.
const maxSocketPath = 103

var (
	socketPath = regexp.MustCompile(`^/[^,=?%#:[:cntrl:]]*[^,=?%#:[:cntrl:] /]$`)
	socketMode = regexp.MustCompile(`^0?[67][0-7][0-7]$`)
)

// Socket returns the path in an address of the form unix:/path, or "" for a TCP address. On Windows, the path can start
// with a drive letter, and is returned with forward slashes.
func (p Rule) Socket() string {
	// If only digits follow, as in unix:9000, the address is a host named unix and a port.
	if rest, ok := strings.CutPrefix(p.Address, "unix:"); ok && strings.Trim(rest, "0123456789") != "" {
		return path.Clean(filepath.ToSlash(rest))
	}
	return ""
}

// isAbsoluteSocket reports whether the path of a socket is absolute, and fits in G2G_FORWARD and in a gRPC target.
func isAbsoluteSocket(socket string) bool {
	return socketPath.MatchString(socket[len(filepath.VolumeName(socket)):])
}

// Networks returns the entries of Sources. An entry that is not valid contains no address.
func (p Rule) Networks() (networks []netip.Prefix) {
	for entry := range strings.FieldsSeq(p.Sources) {
		network, _ := netip.ParsePrefix(entry)
		if ip, err := netip.ParseAddr(entry); err == nil && ip.Zone() == "" {
			network = netip.PrefixFrom(ip, ip.BitLen())
		}
		networks = append(networks, network)
	}
	return networks
}

// checkLocal checks the options that say who may connect to a forward, and the path of a socket.
func (p Rule) checkLocal() error {
	for i, network := range p.Networks() {
		if !network.IsValid() || network.Addr().Is4In6() {
			return fmt.Errorf("source %s is not an IP address or a network such as 172.17.0.0/16; zones and IPv4-mapped addresses are not allowed",
				quoted(strings.Fields(p.Sources)[i]))
		}
		if network != network.Masked() {
			return fmt.Errorf("source %s is ambiguous; write %s for one host, or %s for the whole network", network, network.Addr(), network.Masked())
		}
	}
	switch socket := p.Socket(); {
	case p.SocketMode != "" && (socket == "" || !socketMode.MatchString(p.SocketMode)):
		return errors.New("socket_mode requires a unix: address, and octal permissions that let the owner read and write, such as 0660")
	case socket == "":
	case p.Sources != "":
		return errors.New("sources does not apply to a Unix socket; use socket_mode")
	case len(socket) > maxSocketPath:
		return fmt.Errorf("the socket's path is too long: %d bytes (limit %d)", len(socket), maxSocketPath)
	case !isAbsoluteSocket(socket):
		return errors.New("the socket's path must be absolute, as in unix:/run/app.sock, and must not contain any of \",=?%#:\"")
	}
	return nil
}
