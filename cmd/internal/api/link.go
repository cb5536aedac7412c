package api

import (
	"context"
	"errors"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/proto/adminpb"
)

const (
	// restartPatience is how long a call waits for a node to accept it.
	restartPatience = 2 * CallTimeout

	// departureTime is the longest pause before a call is repeated on a node that is still stopping.
	departureTime = time.Second

	// maxMissedPings is the number of unanswered pings in a row that ends a call. A single one may mean that the command
	// itself was suspended.
	maxMissedPings = 2
)

// A link carries every call to the local node. It waits for a node that restarts, repeats a call if that is safe, ends the
// calls of a node that hangs, and replaces gRPC's errors with ones that name the cause.
type link struct {
	dir  string
	conn *grpc.ClientConn
}

// connect returns a connection to the node in dir whose calls go through a link.
func connect(dir string) (*grpc.ClientConn, error) {
	l := &link{dir: dir}
	var err error
	l.conn, err = grpc.NewClient("passthrough:///admin",
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithUnaryInterceptor(l.invoke),
		grpc.WithStreamInterceptor(l.newStream),
		grpc.WithStatsHandler(attemptRecorder{}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 20 * time.Millisecond, Multiplier: 2, MaxDelay: time.Second},
			MinConnectTimeout: time.Hour, // awaitReady has the limit
		}),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", host.AdminSocket(dir))
		}))
	return l.conn, err
}

// invoke is a [grpc.UnaryClientInterceptor].
func (l *link) invoke(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	c := l.begin(ctx, method)
	defer c.end()

	try := func(ctx context.Context) error { return invoke(ctx, method, request, reply, conn, opts...) }
	err := c.attempt(try)
	for c.awaitRepeat(err) {
		err = c.attempt(try)
	}
	return err
}

// newStream is a [grpc.StreamClientInterceptor].
func (l *link) newStream(
	ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	s := &linkStream{call: l.begin(ctx, method), committed: desc.ClientStreams}
	s.open = func(ctx context.Context) (err error) {
		stream, err := open(ctx, desc, conn, method, opts...)
		if err == nil {
			s.ClientStream = stream
		}
		return err
	}

	err := s.attempt(s.open)
	for s.awaitRepeat(err) {
		err = s.attempt(s.open)
	}
	if err != nil {
		s.end()
		return nil, err
	}
	s.hasOneReply = !desc.ServerStreams
	return s, nil
}

// A linkStream is a streaming call through a link.
type linkStream struct {
	grpc.ClientStream // of the latest attempt
	*call
	open func(context.Context) error

	hasOneReply bool
	committed   bool // it cannot be repeated, because it has many requests or has delivered a reply
	request     any
}

// SendMsg implements [grpc.ClientStream].
func (s *linkStream) SendMsg(request any) error {
	if s.request == nil {
		s.request = request
	}
	return s.explain(s.ClientStream.SendMsg(request))
}

// RecvMsg implements [grpc.ClientStream].
func (s *linkStream) RecvMsg(reply any) error {
	err := s.explain(s.ClientStream.RecvMsg(reply))
	for !s.committed && s.awaitRepeat(err) {
		err = s.attempt(func(ctx context.Context) error {
			if err := s.open(ctx); err != nil {
				return err
			}
			_ = s.ClientStream.SendMsg(s.request) // RecvMsg reports any error
			_ = s.CloseSend()
			return s.ClientStream.RecvMsg(reply)
		})
	}

	s.committed = true
	if err != nil || s.hasOneReply {
		s.end()
	}
	return err
}

// A call is one call through a link, with all of its attempts.
type call struct {
	*link
	method string
	ctx    context.Context
	cancel context.CancelCauseFunc

	patientUntil time.Time // the end of the wait for a node that restarts
	latest       *attempt
}

// begin starts a call. It lasts until ctx is done or end is called.
func (l *link) begin(ctx context.Context, method string) *call {
	c := &call{link: l, method: method}
	c.ctx, c.cancel = context.WithCancelCause(ctx)
	c.patientUntil = time.Now().Add(restartPatience)

	deadline, isLimited := ctx.Deadline()
	switch {
	case isLimited && method == adminpb.Admin_AwaitRestart_FullMethodName: // its caller knows that the node is starting
		c.patientUntil = deadline
	case isLimited && deadline.Before(c.patientUntil): // it ends before pings could show a hang
	case method == adminpb.Admin_Connect_FullMethodName: // a login should outlast a node that is suspended for a while
	default:
		go c.watchNode()
	}
	return c
}

// errCallEnded is the cause of the context of a call that has delivered its result.
var errCallEnded = errors.New("the call has ended")

func (c *call) end() { c.cancel(errCallEnded) }

// watchNode cancels the call if the node hangs. gRPC's own keepalive cannot do that, because a node of 0.8 disconnects a
// client that sends it.
func (c *call) watchNode() {
	tick := time.NewTicker(CallTimeout)
	defer tick.Stop()
	for missed := 0; missed < maxMissedPings; {
		select {
		case <-c.ctx.Done():
			return
		case <-tick.C:
		}

		switch err := ping(c.ctx, adminpb.NewAdminClient(c.conn)); {
		case c.conn.GetState() == connectivity.Shutdown:
			return
		case errors.Is(err, errTimedOut):
			missed++
		default:
			missed = 0
		}
	}
	c.cancel(TimeoutError(c.dir))
}

// ping returns an error unless the node answers a request that costs it nothing.
func ping(ctx context.Context, node adminpb.AdminClient) error {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	err := each(ctx, node.Inspect, &adminpb.InspectRequest{}, func(*adminpb.InspectResponse) error { return nil })
	if answered(err) {
		return nil
	}
	return err
}

// attempt waits for a connection to the node, and makes the call once.
func (c *call) attempt(try func(context.Context) error) error {
	c.latest = new(attempt)
	if err := c.awaitReady(); err != nil {
		return err
	}
	c.latest.connected = true
	return c.explain(try(context.WithValue(c.ctx, attemptKey{}, c.latest)))
}

// awaitReady waits until the node has accepted the connection. In a restart, the socket stays open, and the new program
// accepts it.
func (c *call) awaitReady() error {
	for {
		state := c.conn.GetState()
		switch {
		case c.ctx.Err() != nil:
			return c.contextError()
		case state == connectivity.Ready, state == connectivity.Shutdown:
			return nil
		case !time.Now().Before(c.patientUntil):
			return TimeoutError(c.dir)
		case state == connectivity.TransientFailure && errors.Is(probeSocket(c.ctx, c.dir), ErrNoNode):
			return stoppedError(c.dir)
		}

		c.conn.Connect()
		c.awaitChange(state, cli.RetryInterval) // a connection that keeps failing stays in the same state
	}
}

// awaitRepeat reports whether an attempt that has failed with err should be repeated, and waits until it can be.
func (c *call) awaitRepeat(err error) bool {
	isSafe := repeatable[c.method] || !c.latest.sent.Load()
	if !errors.Is(err, ErrStopped) || !c.latest.connected || !isSafe {
		return false
	}

	// A node that stops keeps refusing calls until it closes the connection.
	c.awaitChange(connectivity.Ready, departureTime)
	return c.ctx.Err() == nil && time.Now().Before(c.patientUntil)
}

// awaitChange waits for at most limit until the connection has left a state.
func (c *call) awaitChange(from connectivity.State, limit time.Duration) {
	ctx, cancel := context.WithTimeout(c.ctx, limit)
	defer cancel()
	c.conn.WaitForStateChange(ctx, from)
}
