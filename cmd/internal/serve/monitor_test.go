package serve

import (
	"io"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"time"
)

// Whoever holds connections to the monitoring port open keeps no health check out, and holds no more than a bound of them.
func TestMonitorIsHeldByNobody(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := new(monitored).server(slog.New(slog.DiscardHandler))
	go func() { _ = server.Serve(l) }()
	defer func() { _ = server.Close() }()
	cut := make(chan bool, 3*monitorConns)
	for range cap(cut) {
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
			cut <- true
		}()
	}
	probe := http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := probe.Get("http://" + l.Addr().String() + "/healthz")
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("a health check is kept out: %v, %v", resp, err)
	}
	_ = resp.Body.Close()
	for range cap(cut) - monitorConns {
		select {
		case <-cut:
		case <-time.After(10 * time.Second):
			t.Fatal("more connections are held than the bound")
		}
	}
}
