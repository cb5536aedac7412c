package transport

import (
	"crypto/tls"
	"net"
	"sync/atomic"
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// A full gate closes a connection as the host of a killed process does, at any point before it has accepted the
// caller. Only a close after that point suggests an exit.
func TestDroppedHandshakeIsNoExit(t *testing.T) {
	for name, c := range map[string]struct {
		serve func(raw net.Conn, secure *tls.Conn) // what the peer does before it closes the socket
		exit  bool
	}{
		"after the caller's hello":                {serve: func(raw net.Conn, _ *tls.Conn) { _, _ = raw.Read(make([]byte, MaxUnprovenBytes)) }},
		"after the caller's end of the handshake": {serve: func(_ net.Conn, secure *tls.Conn) { _ = secure.Handshake() }},
		"after the peer's first frame": {exit: true, serve: func(_ net.Conn, secure *tls.Conn) {
			emptySettings := []byte{0, 0, 0, 4, 0, 0, 0, 0, 0}
			_, _ = secure.Write(emptySettings)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				nw := newNetwork(t)
				peer := nw.newMember("10.0.0.2", pki.Server)
				listener := testutil.Must(peer.host.Listen(":0"))
				defer listener.Close()
				var reported atomic.Bool
				pool := NewPool(PoolConfig{
					Source: nw.root, Registry: nw.root.registry, Dial: nw.root.host.Dial, Broken: func(pki.ID) { reported.Store(true) },
				})
				defer pool.Close()
				testutil.Must(pool.Conn(peer.ID(), []string{listener.Addr().String()})).Connect()

				raw := testutil.Must(listener.Accept())
				c.serve(raw, tls.Server(raw, insecureTLSConfig(peer.Certificate().TLS)))
				settle()
				_ = raw.Close()
				settle()
				if reported.Load() != c.exit {
					t.Errorf("reported as an exit: got %t, want %t", reported.Load(), c.exit)
				}
			})
		})
	}
}
