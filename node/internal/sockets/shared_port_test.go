package sockets

import (
	"net"
	"runtime"
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// listenAnyway succeeds whether or not the port is taken, as a specific address does beside a wildcard on macOS.
func listenAnyway(network, _ string) (net.Listener, error) { return net.Listen(network, "127.0.0.1:0") }

// A port is shared only if another program, here a database, answers there and the port can be bound anyway.
func TestSharesPort(t *testing.T) {
	database := testutil.Must(net.Listen("tcp", "127.0.0.1:0"))
	defer database.Close()
	taken := database.Addr().String()

	if !sharesPort(taken, listenAnyway) {
		t.Error("a port that answers and can still be bound was not reported as shared")
	}
	if sharesPort(taken, net.Listen) {
		t.Error("a port that cannot be bound was reported as shared")
	}
	if sharesPort("127.0.0.1:0", listenAnyway) {
		t.Error("port 0 was reported as shared")
	}
}

// The system decides whether a specific address can be bound beside a wildcard, and SharesPort must agree with it.
func TestSharesPortFollowsTheSystem(t *testing.T) {
	database := testutil.Must(net.Listen("tcp", ":0"))
	defer database.Close()
	_, port, _ := net.SplitHostPort(database.Addr().String())
	address := net.JoinHostPort("127.0.0.1", port)

	shared := SharesPort(address)
	l, err := net.Listen("tcp", address)
	if err == nil {
		defer l.Close()
	}
	if bound := err == nil; shared != bound {
		t.Errorf("on %s, SharesPort(%s) = %t, but listening there returned %v", runtime.GOOS, address, shared, err)
	}
}
