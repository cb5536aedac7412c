package proxy

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/view"
)

// A connFrom is a connection with a chosen remote address.
type connFrom struct {
	net.Conn
	from net.Addr
}

func (c connFrom) RemoteAddr() net.Addr { return c.from }

// A gate admits only addresses within its source networks, also in IPv4-mapped form or with a zone. Loopback is no
// exception.
func TestGateMatchesSources(t *testing.T) {
	g := newGate(slog.New(slog.DiscardHandler))
	g.set(config.Rule{Sources: "172.17.0.0/16 10.0.0.1 fe80::/64"}.Networks())
	for from, want := range map[string]bool{
		"172.17.3.4": true, "::ffff:172.17.3.4": true, "10.0.0.1": true, "fe80::1%br0": true,
		"172.18.0.1": false, "10.0.0.2": false, "127.0.0.1": false, "::ffff:127.0.0.1": false, "::1": false,
	} {
		conn, _ := net.Pipe()
		addr := net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(from), 1))
		if got := g.admit(connFrom{conn, addr}) != nil; got != want {
			t.Errorf("%s: admitted = %v, want %v", from, got, want)
		}
	}
	if conn, _ := net.Pipe(); g.admit(conn) != nil {
		t.Error("admitted a connection without an IP address")
	}
}

// A reload that narrows the sources ends open connections, and new ones get nothing.
func TestForwardServesOnlyItsSources(t *testing.T) {
	backend := listen(t)
	go func() {
		for conn, err := backend.Accept(); err == nil; conn, err = backend.Accept() {
			_, _ = conn.Write([]byte("hello"))
			context.AfterFunc(t.Context(), func() { _ = conn.Close() })
		}
	}()
	peer, _, _ := tcpRoute(t, second, config.Rule{Address: backend.Addr().String()})
	for _, protocol := range []string{config.ProtocolTCP, config.ProtocolGRPC} {
		f := NewForwards(ForwardsConfig{
			Listen: net.Listen, Network: &roundRobin{peers: []fakePeer{peer}, flags: view.OfferTCP},
			Calls: inflight.NewTracker(inflight.Config{}), Log: slog.New(slog.DiscardHandler),
		})
		t.Cleanup(f.Close)
		// reloadAndConnect applies sources, connects from 127.0.0.1 and reads one byte. That byte comes from the
		// backend on a TCP port, and from the HTTP/2 settings on a gRPC port.
		reloadAndConnect := func(sources string) (net.Conn, error) {
			change, err := f.Prepare([]config.Rule{{Service: "db", Address: "127.0.0.1:0", Protocol: protocol, Sources: sources, Allow: config.Allow("*")}})
			if err != nil {
				t.Fatal(err)
			}
			change.Commit(time.Minute)
			conn, err := net.Dial("tcp", f.Status()[0].Bound)
			if err == nil {
				t.Cleanup(func() { _ = conn.Close() })
				_ = conn.SetDeadline(time.Now().Add(5 * time.Second)) // expires before a gRPC port gives up on the handshake
				_, err = conn.Read(make([]byte, 1))
			}
			return conn, err
		}
		established, err := reloadAndConnect("127.0.0.0/8")
		if err != nil {
			t.Fatalf("%s: %v", protocol, err)
		}
		if _, err := reloadAndConnect("127.0.0.2"); err == nil {
			t.Errorf("%s: a connection from outside the sources was served", protocol)
		}
		if _, err := io.ReadAll(established); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s: the open connection was not reset: %v", protocol, err)
		}
	}
}
