package proxy

import (
	"net"
	"testing"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/sockets"
)

// With member addresses, a route tests its backend from that range, and still notes where it has led, which detects loops.
func TestCheckUsesTheRangeOfMemberAddresses(t *testing.T) {
	l := listen(t)
	rt := &route{Rule: config.Rule{Address: l.Addr().String()}, backend: new(backend)}
	rt.perMember.Store(true)
	if err := rt.connectAndClose(t.Context()); err != nil {
		t.Fatal(err)
	}
	conn, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	if got := conn.RemoteAddr().(*net.TCPAddr).AddrPort().Addr(); got != sockets.CheckAddress {
		t.Errorf("got a connection from %s, want %s", got, sockets.CheckAddress)
	}
	if got := rt.reached.Load(); got == nil || !got.is("", addrPortOf(l.Addr())) {
		t.Errorf("the route noted %+v, want %s", got, l.Addr())
	}
}
