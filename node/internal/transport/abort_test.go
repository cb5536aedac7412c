package transport

import (
	"errors"
	"io"
	"net"
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// Data that a socket has buffered for a revoked peer must not be delivered once an outage ends. The caller resets the
// connection, which discards that data.
func TestRevokingChannelConnectionDiscardsUnsentData(t *testing.T) {
	l := testutil.Must(net.Listen("tcp", "127.0.0.1:0"))
	defer l.Close()
	r := NewRegistry()
	// Only a connection that has an owner is reset when it is revoked.
	c := &connection{raw: hook(testutil.Must(net.Dial("tcp", l.Addr().String()))), owner: channelOwner{}}
	r.add(c)
	peer := testutil.Must(l.Accept())
	defer peer.Close()
	r.revoke(func(*connection) bool { return true })
	if _, err := io.ReadAll(peer); err == nil {
		t.Error("the connection was closed normally, which delivers its queue; want a reset")
	}
	// gRPC reads through the counting wrapper, which must report why the connection was closed.
	if _, err := r.traffic.count(c, &r.traffic.dialled).Read(make([]byte, 1)); !errors.Is(err, errRemoved) {
		t.Errorf("Read after the revocation: got %v, want %v", err, errRemoved)
	}
}
