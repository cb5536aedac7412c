package transport

import (
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// Only a peer whose host accepts the connection can have a backlog of handshakes.
func TestHandshakeUnfinished(t *testing.T) {
	for name, c := range map[string]struct {
		serve func(net.Conn) // nil if the port is closed
		want  bool
	}{
		"closed port": {},
		"no answer":   {func(net.Conn) { advance(2 * handshakeTimeout) }, true},
		"dropped":     {func(net.Conn) {}, true},
		"not TLS": {func(conn net.Conn) {
			_, _ = conn.Write([]byte("HTTP/1.1 400 Bad Request\r\n\r\n"))
			advance(time.Second)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				nw := newNetwork(t)
				defer advance(time.Minute) // lets the server end
				peer := nw.newMember("10.0.0.2", pki.Server)
				listener := testutil.Must(peer.host.Listen(":0"))
				defer listener.Close()
				peer.address = listener.Addr().String()
				if c.serve == nil {
					_ = listener.Close()
				}
				go func() {
					if conn, err := listener.Accept(); err == nil {
						c.serve(conn)
						_ = conn.Close()
					}
				}()
				err := nw.root.pool.WithHandshakeError(peer.ID(), callJoin(nw.root.gossipClient(peer)))
				if got := HandshakeUnfinished(err); got != c.want {
					t.Errorf("HandshakeUnfinished(%v) = %t, want %t", err, got, c.want)
				}
			})
		})
	}
}

// After an unfinished handshake, only another call causes another dial.
func TestUnfinishedHandshakeIsNotRepeatedUnasked(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		peer := nw.newMember("10.0.0.2", pki.Server)
		listener := testutil.Must(peer.host.Listen(":0"))
		defer listener.Close()
		peer.address = listener.Addr().String()
		var dials atomic.Int32
		go func() {
			for {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				dials.Add(1)
				advance(time.Second)
				_ = conn.Close()
			}
		}()
		for calls := int32(1); calls <= 2; calls++ {
			_ = callJoin(nw.root.gossipClient(peer))
			advance(time.Minute)
			if got := dials.Load(); got != calls {
				t.Fatalf("got %d dials after %d calls, want one for each", got, calls)
			}
		}
	})
}
