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
type monitored struct {
	node atomic.Pointer[node.Node]

	// Set by open, unless the address is empty.
	address  string
	listener net.Listener
	serving  *http.Server
}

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

// open serves metrics and health checks at address, unless that is empty, until end is called. It uses the
// inherited listener, unless that is nil.
func (m *monitored) open(address string, inherited net.Listener, log *slog.Logger) (end func(), err error) {
	if address == "" {
		return func() {}, nil
	}
	l := inherited
	if l == nil {
		if l, err = listenMonitor(address, log); err != nil {
			return nil, err
		}
	}

	m.address = address
	m.listener = l
	m.serving = m.server(log)
	go func() { _ = m.serving.Serve(l) }() // until end
	log.Info("metrics and health checks are served", "address", l.Addr().String())
	return func() { _ = m.serving.Close() }, nil
}

// handOver keeps the port for the next program, so that a probe waits instead of finding the node stopped.
func (m *monitored) handOver() []item {
	l, ok := m.listener.(*net.TCPListener)
	if !ok {
		return nil
	}
	file, err := l.File()
	if err != nil { // the next program binds the address again
		return nil
	}
	_ = l.Close()
	m.serving.SetKeepAlivesEnabled(false)
	return []item{{Name: monitorItem, File: file, Data: []byte(m.address)}}
}

func listenMonitor(address string, log *slog.Logger) (net.Listener, error) {
	if admin.SharesPort(address) {
		log.Warn("another program also listens on the monitoring port, so its clients may reach this node instead; change one of the ports",
			"address", address)
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("open monitoring port: %w", err)
	}
	return l, nil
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
