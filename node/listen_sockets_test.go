package node_test

import (
	"io"
	"net"
	"testing"
	"time"

	"golang.org/x/net/nettest"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// dialWhenReachable retries until the peer's relay or listener is known.
func dialWhenReachable(t *testing.T, dial func() (net.Conn, error)) net.Conn {
	t.Helper()
	for deadline := time.After(time.Minute); ; {
		conn, err := dial()
		if err == nil {
			return conn
		}
		select {
		case <-deadline:
			t.Fatal(err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// Both ends of a connection pass the conformance tests of net.Conn on every path (B8).
func TestConnConformance(t *testing.T) {
	testenv.Medium(t)
	nodes := nodetest.Start(t, 3, func(i int, cfg *node.Config, _ *node.Options) {
		cfg.Relay.Rate = 0
		if i == 2 {
			cfg.Gossip.Advertise = []string{"127.0.0.1:1"} // refuses connections, so this node needs a relay
		}
	})
	for path, to := range map[string]*node.Node{"self": nodes[1], "direct": nodes[0], "relay": nodes[2]} {
		l := testutil.Must(to.Listen("pipe", node.Allow("*")))
		for _, first := range []string{"dialed", "accepted"} {
			t.Run(path+"/"+first, func(t *testing.T) {
				nettest.TestConn(t, func() (c1, c2 net.Conn, stop func(), err error) {
					c1 = dialWhenReachable(t, func() (net.Conn, error) { return nodes[1].DialContext(t.Context(), "tcp", l.Addr().String()) })
					c2, err = l.Accept()
					if first == "accepted" {
						c1, c2 = c2, c1
					}
					return c1, c2, func() { _, _ = c1.Close(), c2.Close() }, err
				})
			})
		}
	}
}

// Embedded nodes and sidecars reach each other, and each direction can end before the other.
func TestListenAndDialWithSidecars(t *testing.T) {
	testenv.Medium(t)
	backend := testutil.Must(net.Listen("tcp", "127.0.0.1:0"))
	defer backend.Close()
	nodes := nodetest.Start(t, 2, func(i int, cfg *node.Config, _ *node.Options) {
		if i == 1 {
			cfg.Routes = []config.Rule{{Service: "routed", Address: backend.Addr().String(), Protocol: config.ProtocolTCP, Allow: node.Allow("*")}}
			cfg.Forwards = []config.Rule{{Service: "embedded", Address: "127.0.0.1:0", Protocol: config.ProtocolTCP, Allow: node.Allow("*"), Wait: true}}
		}
	})
	program, sidecar := nodes[0], nodes[1]
	listener := testutil.Must(program.Listen("embedded", node.Allow(sidecar.ID().String())))
	for _, c := range []struct {
		what string
		l    net.Listener
		conn net.Conn
	}{
		{"a forward to a listener", listener, testutil.Must(net.Dial("tcp", sidecar.Info().Forwards[0]))},
		{"a dial of a route", backend, testutil.Must(program.DialContext(t.Context(), "tcp", "node-1:routed"))},
	} {
		ends := []net.Conn{c.conn, testutil.Must(c.l.Accept())}
		for i, end := range ends {
			testutil.Must(io.WriteString(end, c.what))
			testutil.NoError(t, end.(interface{ CloseWrite() error }).CloseWrite())
			if got, err := io.ReadAll(ends[1-i]); err != nil || string(got) != c.what {
				t.Errorf("%s: end %d read %q, %v; want the text that the other end wrote", c.what, 1-i, got, err)
			}
		}
		_, _ = ends[0].Close(), ends[1].Close()
	}

	// The sidecar also reaches its own route.
	own := testutil.Must(sidecar.DialContext(t.Context(), "tcp", "node-1:routed"))
	defer own.Close()
	testutil.NoError(t, testutil.Must(backend.Accept()).Close())
	if _, err := io.ReadAll(own); err != nil {
		t.Errorf("a dial of the node's own route: %v", err)
	}
}
