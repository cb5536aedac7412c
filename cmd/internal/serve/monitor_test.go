package serve

import (
	"io"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"time"
)

// Clients that hold connections to the monitoring port open cannot block a health check, and the server keeps at most
// monitorConns of them.
func TestIdleConnectionsDoNotBlockHealthChecks(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := new(monitored).server(slog.New(slog.DiscardHandler))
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
