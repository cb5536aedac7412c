package transport

import (
	"context"
	"crypto/tls"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// One gossip connection runs at most MaxStreams calls at once.
func TestConcurrentCallsAreBounded(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		var running atomic.Int64
		nw.root.serveGossip(stubGossipServer{join: func(ctx context.Context) (*gossippb.JoinResponse, error) {
			running.Add(1)
			return hang(ctx)
		}})
		conn := n.dialUnverified(nw.root)
		for range 2 * MaxStreams {
			go func() { _ = callMethod(conn, "/g2g.gossip.v1.Gossip/Join") }()
		}
		settle()
		if got := running.Load(); got != MaxStreams {
			t.Errorf("%d calls run concurrently, want %d", got, MaxStreams)
		}
	})
}

// A gossip call fails if its headers exceed maxHeaders.
func TestHeadersAreBounded(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		nw.root.serveGossip(stubGossipServer{})
		client := gossippb.NewGossipClient(n.dialUnverified(nw.root))
		expectStatus(t, callJoin(client), codes.OK, "") // the first call delivers the server's header limit
		ctx := metadata.AppendToOutgoingContext(t.Context(), "x", strings.Repeat("x", maxHeaders))
		if _, err := client.Join(ctx, &gossippb.JoinRequest{}); status.Code(err) != codes.Internal || !strings.Contains(err.Error(), "8192 bytes") {
			t.Errorf("call with oversized headers: got %v, want Internal with the limit of 8192 bytes", err)
		}
	})
}

// stalledConn blocks in Read once off is set, like a host that lost power.
type stalledConn struct {
	net.Conn
	off    *atomic.Bool
	closed chan struct{}
}

func (d stalledConn) Read(b []byte) (int, error) {
	n, err := d.Conn.Read(b)
	if d.off.Load() {
		<-d.closed
	}
	return n, err
}

// The server keeps an idle connection that answers its keepalive pings, and closes one that stops answering.
func TestSilentConnectionsAreClosed(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		nw.root.serveGossip(stubGossipServer{})
		var poweredOff atomic.Bool
		release := make(chan struct{})
		n.pool.config.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			c, err := n.host.Dial(ctx, address)
			return stalledConn{c, &poweredOff, release}, err
		}
		expectStatus(t, callJoin(n.gossipClient(nw.root)), codes.OK, "")
		advance(time.Hour)
		synctest.Wait()
		if got := nw.root.registry.Counts().Inbound; got != 1 {
			t.Errorf("%d connections are open after an idle hour, want 1", got)
		}
		poweredOff.Store(true)
		advance(keepaliveTime + keepaliveTimeout + 5*time.Second)
		synctest.Wait()
		if got := nw.root.registry.Counts().Inbound; got != 0 {
			t.Errorf("%d connections are open after the keepalive timeout, want 0", got)
		}
		close(release)
	})
}

// An abandoned registration is closed, whether its caller goes idle or holds the stream open.
func TestAbandonedRegistrationsAreClosed(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveRegistration(new(registrar))
		idle, held := nw.newNonMember("10.0.0.2").register(nw.root), nw.newNonMember("10.0.0.3").register(nw.root)
		for _, stream := range []registrationStream{idle, held} {
			if _, err := ask(stream, aClaim); err != nil {
				t.Fatal(err)
			}
		}
		// One connection has no stream left and reaches the idle limit. The other lasts until the age limit.
		_ = idle.CloseSend()
		advance(registrationIdle + 5*time.Second)
		synctest.Wait()
		if got := nw.root.registry.Counts().Inbound; got != 1 {
			t.Errorf("%d connections are open after %s, want 1", got, registrationIdle)
		}
		advance(2*registrationAge + registrationAgeGrace)
		synctest.Wait()
		if got := nw.root.registry.Counts().Inbound; got != 0 {
			t.Errorf("%d connections are open after %s, want 0", got, registrationAge+registrationAgeGrace)
		}
	})
}

// The exporter's label and length are specified in docs/internals/protocol.md, and other implementations depend on them.
func TestExporterMatchesSpecification(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		raw, accepted := nw.connPair()
		serverInfo := make(chan credentials.AuthInfo, 1)
		go func() {
			_, info, err := serverCredentials{source: nw.root, registry: nw.root.registry, port: portRegistration}.ServerHandshake(accepted)
			if err != nil {
				t.Error(err)
			}
			serverInfo <- info
		}()
		conn := tls.Client(raw, insecureTLSConfig())
		if err := conn.Handshake(); err != nil {
			t.Fatal(err)
		}
		state := conn.ConnectionState()
		want, err := state.ExportKeyingMaterial("EXPORTER-g2g-register-v1", nil, 32)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := export(<-serverInfo); err != nil || string(got[:]) != string(want) {
			t.Errorf("export = %x, %v; want %x", got, err, want)
		}
	})
}
