package proxy

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/http1"
	"github.com/g2g-net/g2g/node/internal/inflight"
)

// An exchange carries one request with an absolute URL through a tunnel of its own, and the responses back.
//
// Each direction runs to its own end, because a backend can respond before it reads. The goroutine of the connection reads
// the client and writes the stream; see http_request.go. The goroutine of the tunnel does the opposite; see
// http_response.go. The client's next request waits for both messages, but not for the tunnel to close.
type exchange struct {
	server  *httpServer
	conn    *proxyConn
	client  *socket // of conn
	request *http1.Request
	host    proxyHost
	cancel  context.CancelFunc // resets the tunnel

	responseClaim *inflight.HeaderClaim // for each response in turn

	// The tunnel's goroutine sets each group of fields before it reaches the stage at the top of the group.

	opened stage
	out    *requestSink // nil if no tunnel has opened
	in     responseSource

	answered stage
	response *http1.Response // the final one; nil if there is none

	responded stage
	delivered bool // the client has been sent the whole response

	ended stage
	err   error // the status of the tunnel

	sent     chan struct{} // closed when the connection's goroutine has finished with the request
	unwanted stage         // the backend must get no more of the request

	// claimed is set by the first goroutine that decides whether the client's connection ends with this exchange.
	claimed atomic.Bool
}

// A stage is a point in the life of an exchange. Its context ends when that stage or a later one is reached.
type stage struct {
	context.Context //nolint:containedctx // it is one
	reach           context.CancelFunc
}

func stageBefore(later context.Context) stage {
	ctx, reach := context.WithCancel(later)
	return stage{Context: ctx, reach: reach}
}

func newExchange(s *httpServer, conn *proxyConn, request *http1.Request, host proxyHost) *exchange {
	x := &exchange{server: s, conn: conn, request: request, host: host, sent: make(chan struct{})}
	x.responseClaim = s.config.Calls.NewHeaderClaim()
	x.client = newSocket(upgradedConn{proxyConn: conn, requestSent: x.sent})
	x.client.session = x.receive

	x.ended = stageBefore(context.Background())
	x.unwanted = stageBefore(x.ended)
	x.responded = stageBefore(x.ended)
	x.answered = stageBefore(x.responded)
	x.opened = stageBefore(x.answered)
	return x
}

// serve runs the exchange under the rule f. It reports whether the client can send another request. If not, the caller
// must close the connection, which resets it unless the responses have ended normally.
func (x *exchange) serve(f *forward) (reusable bool) {
	ctx, cancel := context.WithCancel(x.server.ctx)
	x.cancel = cancel
	x.server.running.Go(func() {
		defer cancel()
		x.err = x.server.tunnel(ctx, f, x.host, x.client)
		x.ended.reach()
	})

	x.awaitTunnel()
	if x.out == nil {
		x.conn.refuse(x.request, tunnelStatus(x.err), reasonOf(x.err))
		return false
	}

	requestErr := x.send()
	close(x.sent)

	<-x.responded.Done()
	if x.delivered && x.response.Switches() {
		<-x.ended.Done()
		return false
	}
	x.server.running.Go(x.closeTunnel)

	if x.response == nil {
		x.refuse(requestErr)
		return false
	}
	return x.release(requestErr)
}

// refuse answers a request that has reached the backend, but has no response. The status is never 403, because the
// backend may have acted on the request.
func (x *exchange) refuse(requestErr error) {
	if isInvalidHTTP(requestErr) || errors.Is(requestErr, inflight.ErrHeaderMemory) {
		x.conn.refuse(x.request, requestStatus(requestErr), reasonOf(requestErr))
		return
	}

	<-x.ended.Done()
	summary := x.host.service + " sent no HTTP response: "
	if status.Code(x.err) == codes.ResourceExhausted { // a limit of a node, and no fault of the backend
		summary = "cannot pass on the response of " + x.host.service + ": "
	}
	x.conn.refuse(x.request, http.StatusBadGateway, summary+reasonOf(x.err))
}

// releaseClaims releases the claims of both messages once the tunnel has ended, which can be long after serve has returned.
func (x *exchange) releaseClaims(request *inflight.HeaderClaim) {
	context.AfterFunc(x.ended, func() {
		request.Release()
		x.responseClaim.Release()
	})
}

// release prepares the client's connection for another request or for its close, and reports which.
func (x *exchange) release(requestErr error) (reusable bool) {
	mayReuse := requestErr == nil && x.delivered && !x.response.Last
	if mayReuse && !x.claimed.Swap(true) {
		x.client.linger(-1)
		return true
	}

	x.conn.linger() // does nothing if the connection has been reset
	return false
}

// An upgradedConn is a client's connection whose reads start after the request, because a backend can switch protocols
// while the body is still on its way.
type upgradedConn struct {
	*proxyConn
	requestSent <-chan struct{}
}

func (c upgradedConn) Read(b []byte) (int, error) {
	<-c.requestSent
	return c.proxyConn.Read(b)
}
