package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/inflight"
)

// Limits on the clients of an HTTP proxy.
const (
	maxProxyConns   = 4 * inflight.MaxPerForward // high enough that a request beyond a rule's limit gets an answer
	maxProxyHeaders = 64 << 10
	proxyIdleTime   = 2 * time.Minute // between two requests; longer than most scrape intervals
)

// An httpServer is an HTTP proxy that opens one tunnel for each request. It keeps none for later requests, because a
// client's connection serves many hosts, and idle tunnels would keep their providers from stopping.
//
// A client such as Prometheus needs every member, and a forward for each would not fit config.MaxForwards. An HTTP
// proxy lets the client name the member, needs no DNS server and no privileges, and works with most HTTP and gRPC
// clients.
type httpServer struct {
	server   *http.Server
	table    *forwardTable
	gate     *gate
	config   ForwardsConfig
	errorLog *log.Logger     // for net/http, whose messages clients can cause at will
	ctx      context.Context //nolint:containedctx // ends all requests and tunnels
	stop     context.CancelFunc
	stopped  atomic.Bool

	mu      sync.Mutex
	closed  bool           // running is being waited for
	running sync.WaitGroup // the handlers and tunnels, which net/http does not track after it has handed a connection over
}

func newHTTPServer(p *port, c ForwardsConfig) *httpServer {
	s := &httpServer{table: p.table, gate: p.gate, config: c, errorLog: slog.NewLogLogger(c.Log.Handler(), slog.LevelDebug)}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.server = &http.Server{
		Handler: s, ErrorLog: s.errorLog, DisableGeneralOptionsHandler: true,
		ReadHeaderTimeout: handshakeTime, IdleTimeout: proxyIdleTime, MaxHeaderBytes: maxProxyHeaders,
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			return context.WithValue(ctx, proxyConnKey{}, conn)
		},
	}
	return s
}

func (s *httpServer) Serve(l net.Listener) {
	err := s.server.Serve(&limitedListener{Listener: l, gate: s.gate, slots: make(chan struct{}, maxProxyConns), wrap: newProxyConn})
	if !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
		s.config.Log.Error("listener failed", "port", l.Addr().String(), "error", err)
	}
}

func (s *httpServer) GracefulStop() {
	_ = s.server.Shutdown(s.ctx) // fails only after Stop, or if the listener is closed already
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.running.Wait()
	s.stopped.Store(true)
}

func (s *httpServer) Stop() {
	s.stop()
	_ = s.server.Close()
}

func (s *httpServer) Stopped() bool { return s.stopped.Load() }

// enter counts a handler in running, unless the server has stopped.
func (s *httpServer) enter() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.running.Add(1)
	}
	return !s.closed
}

// ServeHTTP passes a request to the port's rule for its service.
func (s *httpServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !s.enter() {
		refuse(w, errStopping)
		return
	}
	defer s.running.Done()
	host, err := destinationOf(r)
	if _, forbidden := errors.AsType[forbiddenError](err); forbidden {
		refuse(w, status.Error(codes.PermissionDenied, err.Error()))
		return
	}
	if err != nil {
		writeRefusal(w, http.StatusBadRequest, err.Error())
		return
	}
	table := *s.table.Load()
	f := table[host.service]
	if f == nil { // a service with a rule of its own never uses this one, whose list may be wider
		f = table[anyService]
	}
	switch {
	case f == nil:
		refuse(w, status.Errorf(codes.PermissionDenied, "this port has no forward for the service %s", host.service))
	case r.Method == http.MethodConnect:
		s.connect(w, f, host)
	default:
		s.request(w, r, f, host)
	}
}

// connect serves a CONNECT request, and returns when its tunnel has ended.
func (s *httpServer) connect(w http.ResponseWriter, f *forward, host proxyHost) {
	hijacked, _, err := hijack(w)
	if err != nil {
		refuse(w, err)
		return
	}
	defer hijacked.Close()
	conn := hijacked.Conn
	client := newSocket(conn)
	client.connected = func(*reach) { _, _ = io.WriteString(conn, "HTTP/1.1 200 Connection established\r\n\r\n") } // the tunnel notices a failure
	if err := s.tunnel(s.ctx, f, host, client); err != nil && !client.established {
		refuseConnect(client, err)
	}
}

// httpStatusOf returns the response to a request whose tunnel has failed.
func httpStatusOf(err error) (code int, text string) {
	text = truncate(dialError(err), 500)
	if status.Code(err) == codes.PermissionDenied {
		return http.StatusForbidden, text
	}
	return http.StatusBadGateway, text
}

// refuse answers a request with the status for err.
func refuse(w http.ResponseWriter, err error) {
	code, text := httpStatusOf(err)
	writeRefusal(w, code, text)
}

// writeRefusal answers a request and closes its connection, so that net/http does not wait for the rest of a slow body.
func writeRefusal(w http.ResponseWriter, code int, text string) {
	w.Header().Set("Connection", "close")
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(lastRead)) // fails only if the connection is gone
	http.Error(w, "g2g: "+text, code)
}

// refuseConnect is like refuse for a connection that net/http has handed over.
func refuseConnect(client *socket, err error) {
	code, text := httpStatusOf(err)
	body := fmt.Sprintln("g2g:", text)
	response := http.Response{
		StatusCode: code, ProtoMajor: 1, ProtoMinor: 1, Close: true, ContentLength: int64(len(body)), Body: io.NopCloser(strings.NewReader(body)),
		Header: http.Header{"Content-Type": {"text/plain; charset=utf-8"}, "X-Content-Type-Options": {"nosniff"}},
	}
	_ = client.conn.SetDeadline(time.Now().Add(lastRead))
	_ = response.Write(client.conn)
	client.closeWrite()
	_, _ = io.Copy(io.Discard, client.conn) // unread data would cause a reset, which can destroy the response
}
