package sockets

import (
	"net"
	"runtime"
	"time"

	"github.com/g2g-net/g2g/node/config"
)

// portProbeTimeout limits a connection to this host. Only a firewall that drops packets makes it run out.
const portProbeTimeout = 200 * time.Millisecond

// SharesPort reports whether a listener on the TCP address would share its port with a program that
// already accepts connections there. macOS, the BSDs and Windows let one socket bind a specific address
// beside another's wildcard, and give the connections to the specific one. Linux refuses the second socket.
func SharesPort(address string) bool {
	if port := (config.Rule{Address: address}).MemberPort(); port != "" {
		address = net.JoinHostPort(CheckAddress.String(), port)
	}
	return runtime.GOOS != "linux" && sharesPort(address, net.Listen)
}

// sharesPort reports whether address accepts a connection, although listen can still bind it.
func sharesPort(address string, listen func(network, address string) (net.Listener, error)) bool {
	conn, err := net.DialTimeout("tcp", address, portProbeTimeout)
	if err != nil {
		return false
	}
	_ = conn.Close()
	l, err := listen("tcp", address)
	if err != nil {
		return false // the caller's own attempt reports that the port is taken
	}
	_ = l.Close()
	return true
}
