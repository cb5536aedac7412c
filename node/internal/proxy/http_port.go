package proxy

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"

	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/http1"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/upstream"
)

// maxProxyConns is high enough that a request beyond a rule's limit gets an answer.
const maxProxyConns = 4 * inflight.MaxPerForward

// An httpServer is an HTTP proxy that opens one tunnel for each request. It keeps none for later requests, because a
// client's connection serves many hosts, and idle tunnels would keep their providers from stopping.
//
// A client such as Prometheus needs every member, and a forward for each would not fit config.MaxForwards. An HTTP
// proxy lets the client name the member, needs no DNS server and no privileges, and works with most HTTP and gRPC
// clients.
//
// It uses neither the server nor the transport of net/http. They end an upload when its response ends, change and invent
// messages, log payload, and hide the client's socket from the memory limits.
type httpServer struct {
	portKey string
	table   *forwardTable
	gate    *gate
	config  ForwardsConfig
	ctx     context.Context //nolint:containedctx // ends all connections and tunnels
	stop    context.CancelFunc
	closing context.Context //nolint:containedctx // ends the connections that are between two requests
	close   context.CancelFunc
	running sync.WaitGroup // the accept loop, the connections and the tunnels
	stopped atomic.Bool
}

// newHTTPServer returns a server, whose Serve must be called.
func newHTTPServer(p *port, c ForwardsConfig) *httpServer {
	s := &httpServer{portKey: p.key, table: p.table, gate: p.gate, config: c}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.closing, s.close = context.WithCancel(s.ctx)
	s.running.Add(1)
	return s
}

// Serve returns when l is closed.
func (s *httpServer) Serve(l net.Listener) {
	defer s.running.Done()

	limited := &limitedListener{Listener: l, gate: s.gate, slots: make(chan struct{}, maxProxyConns), wrap: newProxyConn}
	logged := rate.Sometimes{First: 1, Interval: logEvery}
	for {
		conn, err := limited.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			logged.Do(func() { s.config.Log.Warn("cannot accept a connection", "port", l.Addr().String(), "error", err) })
			base.Sleep(s.ctx, acceptPause)
		default:
			s.running.Go(func() { s.serveConn(conn.(*proxyConn)) })
		}
	}
}

func (s *httpServer) GracefulStop() {
	s.close()
	s.running.Wait()
	s.stopped.Store(true)
}

func (s *httpServer) Stop() { s.stop() }

func (s *httpServer) Stopped() bool { return s.stopped.Load() }

func (s *httpServer) isClosing() bool { return s.closing.Err() != nil }

// serveConn serves the requests of a client, one after another.
func (s *httpServer) serveConn(conn *proxyConn) {
	client := &socket{conn: conn}
	defer client.close()
	defer context.AfterFunc(s.ctx, client.close)()
	client.limitBuffers(s.config.Calls.Budget())

	// A graceful stop waits for the first request, because clients repeat only those that fail on a reused connection.
	hasRequest := conn.awaitRequest(s.ctx, handshakeTime)
	for hasRequest && s.serveRequest(conn) {
		hasRequest = conn.awaitRequest(s.closing, proxyIdleTime)
	}
}

// serveRequest passes the next request to the port's rule for its service. It reports whether another can follow.
func (s *httpServer) serveRequest(conn *proxyConn) (reusable bool) {
	claim := s.config.Calls.NewHeaderClaim()
	release := claim.Release // unless an exchange takes the request
	defer func() { release() }()

	request, err := conn.readRequest(claim)
	if err != nil {
		conn.refuse(new(http1.Request), requestStatus(err), "cannot read the request: "+reasonOf(err))
		return false
	}

	host, err := destinationOf(request)
	if err != nil {
		conn.refuse(request, requestStatus(err), err.Error())
		return false
	}

	table := *s.table.Load()
	f := table[host.service]
	if f == nil { // a service with a rule of its own never uses this one, whose list may be wider
		f = table[upstream.AnyService]
	}
	switch {
	case f == nil:
		conn.refuse(request, http.StatusForbidden, "this port has no forward for the service "+host.service)
	case request.LastHop:
		conn.refuse(request, lastHopStatus(request), "the request ends at this proxy, because its Max-Forwards header is 0")
	case request.Method == http.MethodConnect:
		s.connect(conn, request, f, host)
	default:
		x := newExchange(s, conn, request, host)
		release = func() { x.releaseClaims(claim) }
		return x.serve(f)
	}
	return false
}

// connect serves a CONNECT request, and returns when its tunnel has ended.
func (s *httpServer) connect(conn *proxyConn, request *http1.Request, f *forward, host proxyHost) {
	client := newSocket(conn)
	client.byMember = host.member != ""
	client.allowPause(s.config)
	client.session = func(ctx context.Context, out grpc.ClientStream, cancel context.CancelFunc) error {
		defer context.AfterFunc(ctx, client.close)()
		_, _ = io.WriteString(conn, "HTTP/1.1 200 Connection established\r\n\r\n") // the tunnel notices a failure

		// Only an open tunnel can be handed over, because the next program would not answer the request.
		s.spliceConnect(client)
		client.call.SetPausable(client.pausable && client.restarting != nil)
		return client.splice(ctx, out, cancel)
	}

	if err := s.tunnel(s.ctx, f, host, client); !client.established {
		conn.refuse(request, tunnelStatus(err), reasonOf(err))
	}
}

// spliceConnect prepares the socket of an open CONNECT tunnel for the streams that continue it.
func (s *httpServer) spliceConnect(client *socket) {
	client.allowHandOver(s.config)
	client.session = func(ctx context.Context, out grpc.ClientStream, cancel context.CancelFunc) error {
		defer context.AfterFunc(ctx, client.close)()
		return client.splice(ctx, out, cancel)
	}
}

// continueConnect runs an inherited CONNECT tunnel in the background. It reports false if the gate has reset it instead.
func (s *httpServer) continueConnect(f *forward, client *socket, service string) bool {
	leave := s.gate.admit(client.conn)
	if leave == nil {
		return false
	}

	client.allowPause(s.config)
	s.spliceConnect(client)
	s.running.Go(func() {
		defer leave()
		defer client.close()
		_ = s.tunnel(s.ctx, f, proxyHost{service: service}, client) // it logs a failure
	})
	return true
}

func isInvalidHTTP(err error) bool {
	_, ok := errors.AsType[http1.InvalidError](err)
	return ok
}

// requestStatus returns the status for a request that the proxy does not accept.
func requestStatus(err error) int {
	_, forbidden := errors.AsType[forbiddenError](err)
	switch {
	case forbidden:
		return http.StatusForbidden
	case errors.Is(err, http1.ErrTooLarge):
		return http.StatusRequestHeaderFieldsTooLarge
	case errors.Is(err, inflight.ErrHeaderMemory):
		return http.StatusServiceUnavailable
	case errors.Is(err, http1.ErrEncoding):
		return http.StatusNotImplemented
	case errors.Is(err, http1.ErrVersion):
		return http.StatusHTTPVersionNotSupported
	}
	return http.StatusBadRequest
}

// lastHopStatus returns the status for a request whose final recipient is the proxy. It does not implement TRACE, whose echo
// would show a script the credentials that its browser has added.
func lastHopStatus(request *http1.Request) int {
	if request.Method == http.MethodTrace {
		return http.StatusNotImplemented
	}
	return http.StatusOK
}

// tunnelStatus returns the status for a request whose tunnel has not opened.
func tunnelStatus(err error) int {
	if status.Code(err) == codes.PermissionDenied {
		return http.StatusForbidden
	}
	return http.StatusBadGateway
}

// reasonOf returns the text of a tunnel's status, which a peer can have chosen.
func reasonOf(err error) string { return inflight.Truncate(base.DialError(err), 500) }
