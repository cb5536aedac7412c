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

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/monitor"
)

// Limits of the monitoring port, which is not authenticated.
const (
	monitorConns   = 64
	monitorHeaders = 8 << 10
	monitorRead    = 5 * time.Second // for the request headers
	monitorIdle    = 2 * time.Minute
)

// A restart waits for the last probes for at most lastProbeTime, because any client can hold a connection open.
const (
	lastProbeTime = time.Second
	lastProbePoll = 10 * time.Millisecond
)

// A monitored is the monitoring port. Until the node exists, the process is healthy but not ready, so that it is not
// killed while it waits for its token.
type monitored struct {
	current atomic.Pointer[endpoints]
	conns   connLimiter

	// Set by open, unless the address is empty.
	address  string
	listener net.Listener
	serving  *http.Server
}

// The endpoints serve requests until they are replaced.
type endpoints struct {
	handler http.Handler
	ctx     context.Context //nolint:containedctx // ends when they are replaced, or the node restarts
	cancel  context.CancelFunc
}

// watch makes the port describe n, which is nil until the node exists. It does nothing if the port is not open.
func (m *monitored) watch(n *node.Node) {
	if m.address == "" {
		return
	}
	next := &endpoints{handler: monitor.Handler(n)}
	next.ctx, next.cancel = context.WithCancel(context.Background())
	if previous := m.current.Swap(next); previous != nil {
		previous.cancel()
	}
}

// ServeHTTP serves a request with the current endpoints. A gRPC health watch ends when they are replaced, so that its client
// asks again, and does not wait forever for a node that it cannot see.
func (m *monitored) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	e := m.current.Load()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	isWatch := r.URL.Path == healthpb.Health_Watch_FullMethodName
	if isWatch {
		defer context.AfterFunc(e.ctx, cancel)()
	}
	e.handler.ServeHTTP(w, r.WithContext(ctx))
}

// open serves metrics and health checks at address, unless that is empty, until end is called. Unless the inherited listener
// is nil, it serves that once ready is closed, so that a probe does not mistake a restart for a node that is starting.
func (m *monitored) open(address string, inherited net.Listener, ready <-chan struct{}, log *slog.Logger) (end func(), err error) {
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
	m.watch(nil)
	m.serving = m.server(log)
	log.Info("metrics and health checks are served", "address", l.Addr().String())

	ended := make(chan struct{})
	go func() {
		if inherited != nil {
			select {
			case <-ready:
			case <-ended:
			}
		}
		_ = m.serving.Serve(l) // until end
	}()
	return func() {
		_ = m.serving.Close()
		_ = l.Close() // in case it is not served yet
		close(ended)
	}, nil
}

// handOver keeps the port for the next program, so that a probe waits instead of finding the node stopped. It
// first answers the probes that have been accepted.
func (m *monitored) handOver() []host.Item {
	l, ok := m.listener.(*net.TCPListener)
	if !ok {
		return nil
	}
	file, err := l.File()
	if err != nil { // the next program binds the address again
		return nil
	}
	_ = l.Close()

	// Shutdown would drop a connection whose request has not arrived yet.
	m.serving.SetKeepAlivesEnabled(false)
	m.current.Load().cancel()
	for deadline := time.Now().Add(lastProbeTime); m.conns.open() > 0 && time.Now().Before(deadline); {
		time.Sleep(lastProbePoll)
	}
	_ = m.serving.Close()
	return []host.Item{{Name: monitorItem, File: file, Data: []byte(m.address)}}
}

func listenMonitor(address string, log *slog.Logger) (net.Listener, error) {
	if host.SharesPort(address) {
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
	m.conns.conns = map[net.Conn]bool{}
	server := &http.Server{
		Handler: m, Protocols: new(http.Protocols), MaxHeaderBytes: monitorHeaders, ReadHeaderTimeout: monitorRead, IdleTimeout: monitorIdle,
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug), ConnState: m.conns.changed,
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

// open returns the number of open connections.
func (l *connLimiter) open() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.conns)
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
