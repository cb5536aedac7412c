package transport

import (
	"errors"
	"io"
	"net"
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// What a socket still holds for a peer that has lost access must not reach it after an outage.
func TestRevokingAPatientConnectionDiscardsUnsentData(t *testing.T) {
	l := testutil.Must(net.Listen("tcp", "127.0.0.1:0"))
	defer l.Close()
	r := NewRegistry()
	c := &connection{raw: hook(testutil.Must(net.Dial("tcp", l.Addr().String()))), owner: channelOwner{}}
	r.add(c)
	peer := testutil.Must(l.Accept())
	defer peer.Close()
	r.revoke(func(*connection) bool { return true })
	if _, err := io.ReadAll(peer); err == nil {
		t.Error("the connection was closed normally, which delivers its queue; want a reset")
	}
	if _, err := r.traffic.count(c, &r.traffic.dialled).Read(make([]byte, 1)); !errors.Is(err, errRemoved) {
		t.Errorf("its calls fail with %v, want %v", err, errRemoved)
	}
}
