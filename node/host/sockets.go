package host

import (
	"net"
	"syscall"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/network"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/proto/reason"
)

// AdminSocket returns the admin socket's path for a data directory, whether or not its node runs.
func AdminSocket(dir string) string { return sockets.AdminPath(dir) }

// ListenAdmin opens the admin socket for a data directory, and returns its path.
func ListenAdmin(dir string) (net.Listener, string, error) { return sockets.ListenAdmin(dir) }

// ListenForward opens the address of a forward as a node would. It calls listen for a TCP address.
func ListenForward(address string, listen func(network, address string) (net.Listener, error)) (net.Listener, error) {
	return sockets.ListenForward(address, listen)
}

// SharesPort reports whether a listener on the TCP address would take connections from a program that already
// accepts them there.
func SharesPort(address string) bool { return sockets.SharesPort(address) }

// RegisterAddresses returns the registration addresses for a node's tokens.
func RegisterAddresses(advertised []string, configured bool, gossip, register string) []string {
	return network.RegisterAddresses(advertised, configured, gossip, register)
}

// DNSAdvice is the advice for a [DNSFailure].
const DNSAdvice = network.DNSAdvice

// DNSFailure reports whether the error with the given text is a failure to resolve a host name. It
// takes text because gRPC keeps nothing else of the error from a dial.
func DNSFailure(text string) bool { return base.DNSFailure(text) }

// AddressInUse reports whether err is a failure to listen on a port that another socket has.
func AddressInUse(err error) bool { return base.IsErrno(err, syscall.EADDRINUSE) }

// ConnectionRefused reports whether err is a failure to connect to an address at which nothing listens.
func ConnectionRefused(err error) bool { return base.IsErrno(err, syscall.ECONNREFUSED) }

// HasReason reports whether code is among the reasons for err, which may come from the admin API.
func HasReason(err error, code reason.Code) bool { return core.HasReason(err, code) }

// NotMember reports whether a call failed because one node does not accept the other as a member.
// It also works on the errors of the admin API.
func NotMember(err error) bool { return grpcx.IsNotMember(err) }
