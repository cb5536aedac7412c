package proxy

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/pki"
)

// Only the node's own call is a loop, and only if the backend is a forward that includes the local route.
func TestWhichCallsLoop(t *testing.T) {
	dir := t.TempDir()
	socket, link := filepath.Join(dir, "socket"), filepath.Join(dir, "link")
	if err := os.WriteFile(socket, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	makeLink := os.Symlink
	if runtime.GOOS == "windows" {
		makeLink = os.Link // a symbolic link needs a privilege there
	}
	if err := makeLink(socket, link); err != nil {
		t.Fatal(err)
	}
	at := netip.MustParseAddrPort
	for _, c := range []struct {
		listener  string
		backend   backendEnd
		wantsLoop bool
	}{
		{"127.0.0.1:1", backendEnd{address: at("127.0.0.1:1"), sameHost: true}, true},
		{"127.0.0.1:1", backendEnd{address: at("127.0.0.1:2"), sameHost: true}, false},
		{"127.0.0.1:1", backendEnd{address: at("127.0.0.2:1"), sameHost: true}, false},
		{"[::]:1", backendEnd{address: at("192.0.2.1:1"), sameHost: true}, true},
		{"[::]:1", backendEnd{address: at("192.0.2.2:1")}, false},
		{"unix:" + socket, backendEnd{socket: link}, true},
		{"unix:" + socket, backendEnd{socket: dir}, false},
	} {
		for _, local := range []bool{true, false} {
			address, _ := netip.ParseAddrPort(c.listener)
			e := entry{new(forward), &port{address: address}}
			e.upstreams.Set(upstream.New(upstream.Config{}, config.Rule{Address: c.listener, Local: local}, nil))
			routes, rt := &Routes{forwards: new(Forwards)}, new(route)
			routes.forwards.entries.Store(&[]entry{e})
			rt.reached.Store(&c.backend)
			from := func(a net.Addr) context.Context { return peer.NewContext(t.Context(), &peer.Peer{Addr: a}) }
			own, other := routes.checkLoop(from(Addr{}), rt), routes.checkLoop(from(&net.TCPAddr{}), rt)
			if (own != nil) != (c.wantsLoop && local) || other != nil {
				t.Errorf("%+v with local = %t: got %v for the node's own call, and %v for a peer's", c, local, own, other)
			}
		}
	}
}

func TestLoopbackRefusesANodeThatIsNoMember(t *testing.T) {
	routes := NewRoutes(RoutesConfig{Calls: inflight.NewTracker(inflight.Config{}), Log: slog.New(slog.DiscardHandler)})
	defer routes.Close()
	conn, err := routes.Loopback(func() pki.Member { return pki.Member{} })
	if err == nil {
		err = conn.Invoke(t.Context(), "/a.B/Say", new(frame), new(frame), rawCodec)
	}
	if status.Code(err) != codes.PermissionDenied {
		t.Errorf("got %v, want PermissionDenied", err)
	}
}
