package proxy

import (
	"net"
	"strings"

	"github.com/g2g-net/g2g/pki"
)

const (
	network = "g2g"

	// portPrefix turns a port number into a service name, which cannot start with a digit.
	portPrefix = "port_"
)

// An Addr is the address of one end of a connection between programs.
type Addr struct {
	ID      pki.ID // authenticated by the TLS handshake
	Service string // empty at the end that dialed
}

// An AddrFunc converts an address to the type that a program sees.
type AddrFunc func(Addr) net.Addr

// of converts a. A nil function leaves it unchanged.
func (show AddrFunc) of(a Addr) net.Addr {
	if show == nil {
		return a
	}
	return show(a)
}

// Network returns "g2g".
func (Addr) Network() string { return network }

// String returns ID:SERVICE. It shows the service port_80 as 80, and no service as 0.
func (a Addr) String() string {
	service := a.Service
	if port, ok := strings.CutPrefix(service, portPrefix); ok && isPort(port) {
		service = port
	} else if service == "" {
		service = "0"
	}
	return a.ID.String() + ":" + service
}

// isPort reports whether text consists of digits. It does not check the range.
func isPort(text string) bool { return text != "" && strings.Trim(text, "0123456789") == "" }

// ServiceName returns the service that a port number stands for. It returns any other text unchanged.
func ServiceName(text string) string {
	if isPort(text) {
		return portPrefix + text
	}
	return text
}
