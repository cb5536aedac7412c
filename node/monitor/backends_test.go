package monitor_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/node/monitor"
	"github.com/g2g-net/g2g/node/nodetest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

const backendsPath = "/readyz/backends"

// /readyz/backends fails until the route's backend accepts connections, while /readyz does not wait for it. Neither
// waits for a route without health checks.
func TestReadinessWaitsForBackends(t *testing.T) {
	testenv.Medium(t)
	for name, route := range map[string]config.Rule{
		"grpc": {}, "tcp": {Protocol: config.ProtocolTCP},
		"grpc without health checks": {NoHealthCheck: true}, "tcp without health checks": {Protocol: config.ProtocolTCP, NoHealthCheck: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			backend := grpc.NewServer()
			go func() { _ = backend.Serve(l) }()
			t.Cleanup(backend.Stop)
			// The node's dialer refuses connections until started is set, which simulates a backend that starts late.
			var started atomic.Bool
			var connections atomic.Int32
			route.Service, route.Address, route.Allow = "shop.Cart", l.Addr().String(), node.Allow("*")
			n := nodetest.Start(t, 1, func(_ int, cfg *node.Config, opt *node.Options) {
				cfg.Routes = []config.Rule{route}
				opt.Dial = func(ctx context.Context, address string) (net.Conn, error) {
					if !started.Load() {
						return nil, errors.New("connection refused")
					}
					connections.Add(1)
					return new(net.Dialer).DialContext(ctx, "tcp", address)
				}
			})[0]
			h := monitor.Handler(n)
			awaitOK(t, h, "/readyz")
			if route.NoHealthCheck {
				awaitOK(t, h, backendsPath)
				return
			}
			if code, body := get(t, h, backendsPath); code != http.StatusServiceUnavailable || body != "a route's backend is not ready\n" {
				t.Errorf("before the backend has started: got %d %s, want 503", code, body)
			}
			started.Store(true)
			awaitOK(t, h, backendsPath)
			// Once a TCP backend is known to be up, another probe does not connect to it again.
			before := connections.Load()
			awaitOK(t, monitor.Handler(n), backendsPath) // a new handler has nothing cached
			if route.TCP() && connections.Load() != before {
				t.Error("each probe connects to the backend")
			}
		})
	}
}

// awaitOK polls path until it returns 200, for at most 30 s.
func awaitOK(t *testing.T, h http.Handler, path string) {
	t.Helper()
	ticks := time.Tick(20 * time.Millisecond)
	deadline := time.Now().Add(30 * time.Second)
	for code, body := get(t, h, path); code != http.StatusOK; code, body = get(t, h, path) {
		if (<-ticks).After(deadline) {
			t.Fatalf("%s still returns %d %s, want 200", path, code, body)
		}
	}
}

// /readyz/backends fails for the same reasons as /readyz, and also for an unhealthy backend. Only the body "ok" comes with
// status 200.
func TestBackendsPathIncludesReadiness(t *testing.T) {
	member, leaving, backendDown := memberSnapshot(), memberSnapshot(), memberSnapshot()
	leaving.Leaving = true
	backendDown.Routes = []proxy.RouteStatus{{Health: "healthy"}, {Health: "unhealthy", Error: "dial 192.0.2.7:9000: connection refused"}}
	// A source without a snapshot acts like a node that does not respond.
	for want, snapshot := range map[string]*core.Snapshot{
		"ok": &member, "the node is shutting down": &leaving, "a route's backend is not ready": &backendDown, "the node is not responding": nil,
	} {
		s := &source{}
		s.snapshot.Store(snapshot)
		if code, body := get(t, monitor.HandlerOf(s), backendsPath); body != want+"\n" || (code == http.StatusOK) != (want == "ok") {
			t.Errorf("got %d %q, want %q", code, body, want)
		}
	}
}
