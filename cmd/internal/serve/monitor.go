package serve

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/monitor"
)

// Limits of the monitoring port, which is not authenticated.
const (
	monitorConns   = 64
	monitorHeaders = 8 << 10
	monitorRead    = 5 * time.Second // for the request headers
	monitorIdle    = 2 * time.Minute
)

// A monitored is the node that monitoring systems see. Until the node exists, the process is
// healthy but not ready, so that it is not killed while it waits for its token.
type monitored struct{ node atomic.Pointer[node.Node] }

// Picture implements monitor.Source.
func (m *monitored) Picture(ctx context.Context) (admin.Picture, error) {
	if n := m.node.Load(); n != nil {
		return n.Picture(ctx)
	}
	return admin.Picture{Version: node.Version}, nil
}

// Counters implements monitor.Source.
func (m *monitored) Counters() []admin.Counter {
	if n := m.node.Load(); n != nil {
		return n.Counters()
	}
	return nil
}

// open serves metrics and health checks at address, unless that is empty, until end is called.
func (m *monitored) open(address string, log *slog.Logger) (end func(), err error) {
	if address == "" {
		return func() {}, nil
	}
	if admin.SharesPort(address) {
		log.Warn("another program also listens on the monitoring port, so its clients may reach this node instead; change one of the ports",
			"address", address)
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("open monitoring port: %w", err)
	}
	server := m.server(log)
	go func() { _ = server.Serve(l) }() // until end
	log.Info("metrics and health checks are served", "address", l.Addr().String())
	return func() { _ = server.Close() }, nil
}

// server returns the HTTP server of the monitoring port.
func (m *monitored) server(log *slog.Logger) *http.Server {
	server := &http.Server{
		Handler: monitor.Handler(m), Protocols: new(http.Protocols), MaxHeaderBytes: monitorHeaders, ReadHeaderTimeout: monitorRead, IdleTimeout: monitorIdle,
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug), ConnState: (&connLimiter{conns: map[net.Conn]bool{}}).changed,
	}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	return server
}

// connLimiter tracks the open connections. At the limit, it closes a random one, so that no client
// can lock out the health checks and get the node restarted.
type connLimiter struct {
	mu    sync.Mutex
	conns map[net.Conn]bool
}

// changed is the ConnState hook of an [http.Server].
func (l *connLimiter) changed(conn net.Conn, state http.ConnState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch state {
	case http.StateNew:
		for other := range l.conns {
			if len(l.conns) < monitorConns {
				break
			}
			_ = other.Close()
			delete(l.conns, other)
		}
		l.conns[conn] = true
	case http.StateClosed, http.StateHijacked:
		delete(l.conns, conn)
	}
}
