package serve

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/g2g-net/g2g/node/nodetest"
)

// Clients that hold connections to the monitoring port open cannot block a health check, and the server keeps at most
// monitorConns of them.
func TestIdleConnectionsDoNotBlockHealthChecks(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	port := &monitored{address: l.Addr().String()}
	port.watch(nil)
	server := port.server(slog.New(slog.DiscardHandler))
	go func() { _ = server.Serve(l) }()
	defer func() { _ = server.Close() }()
	const clients = 3 * monitorConns
	closed := make(chan bool, clients) // a value for each connection that the server closes
	for range clients {
		conn, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		if _, err := io.WriteString(conn, "GET /healthz HTTP/1.1\r\nHost: node\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		go func() {
			_, _ = io.Copy(io.Discard, conn)
			closed <- true
		}()
	}
	probe := http.Client{Timeout: monitorIdle / 4, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := probe.Get("http://" + l.Addr().String() + "/healthz")
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("health check: got %v, %v; want status 200", resp, err)
	}
	_ = resp.Body.Close()
	for range clients - monitorConns {
		select {
		case <-closed:
		case <-time.After(10 * time.Second):
			t.Fatal("the server keeps more than monitorConns connections open")
		}
	}
}

// A health watch that began before the node existed would report NOT_SERVING forever, so it ends, and its client asks again.
func TestHealthWatchEndsWhenTheNodeAppears(t *testing.T) {
	port := new(monitored)
	end, err := port.open("127.0.0.1:0", nil, nil, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer end()
	conn, err := grpc.NewClient(port.listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	watch, err := healthpb.NewHealthClient(conn).Watch(ctx, &healthpb.HealthCheckRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if first, err := watch.Recv(); first.GetStatus() != healthpb.HealthCheckResponse_NOT_SERVING {
		t.Fatalf("before the node exists: got %v, %v; want NOT_SERVING", first, err)
	}

	port.watch(nodetest.Start(t, 1)[0])
	if next, err := watch.Recv(); err == nil || ctx.Err() != nil {
		t.Errorf("got %v, %v; want the watch to end", next, err)
	}
}
