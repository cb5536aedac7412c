package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/reason"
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

var (
	// ErrStopped means that the local node stopped or restarted during a call. The error's gRPC code is Unavailable.
	ErrStopped = errors.New("the node has stopped")

	errTimedOut = errors.New("timed out waiting for the node")
)

// repeatable holds the methods that do no harm if a node gets the same request twice.
var repeatable = map[string]bool{
	adminpb.Admin_Admissions_FullMethodName:    true,
	adminpb.Admin_Backup_FullMethodName:        true,
	adminpb.Admin_CheckService_FullMethodName:  true,
	adminpb.Admin_Config_FullMethodName:        true,
	adminpb.Admin_DataOrigins_FullMethodName:   true,
	adminpb.Admin_DataStat_FullMethodName:      true,
	adminpb.Admin_Diagnose_FullMethodName:      true,
	adminpb.Admin_DrawData_FullMethodName:      true,
	adminpb.Admin_Events_FullMethodName:        true,
	adminpb.Admin_ExportData_FullMethodName:    true,
	adminpb.Admin_Find_FullMethodName:          true,
	adminpb.Admin_Inspect_FullMethodName:       true,
	adminpb.Admin_JoinStatus_FullMethodName:    true,
	adminpb.Admin_Members_FullMethodName:       true,
	adminpb.Admin_Ping_FullMethodName:          true,
	adminpb.Admin_Preview_FullMethodName:       true,
	adminpb.Admin_Reload_FullMethodName:        true,
	adminpb.Admin_Rulings_FullMethodName:       true,
	adminpb.Admin_Services_FullMethodName:      true,
	adminpb.Admin_Show_FullMethodName:          true,
	adminpb.Admin_ShowSignature_FullMethodName: true,
	adminpb.Admin_Tokens_FullMethodName:        true,
	adminpb.Admin_Watch_FullMethodName:         true,
	adminpb.Admin_Why_FullMethodName:           true,
}

// relaysStatus holds the methods whose status may be that of another member, and so says nothing about the local node.
var relaysStatus = map[string]bool{
	adminpb.Admin_Connect_FullMethodName: true,
	adminpb.Admin_Inspect_FullMethodName: true,
}

// TimeoutError returns the error for a running node that does not answer in time.
func TimeoutError(dir string) error {
	return &cli.Failure{
		Why:  fmt.Errorf("%w in %s", errTimedOut, dir),
		Hint: "the node may be suspended or overloaded; check its process and log, then try again", Code: cli.ExitUnreachable,
	}
}

// stoppedError returns the error for a call that the node in dir has left without an answer.
func stoppedError(dir string) *cli.Failure {
	return &cli.Failure{Why: stopStatus{status.Newf(codes.Unavailable, "the node in %s has stopped", dir)}, Code: cli.ExitUnreachable}
}

// IfStopped returns err, unless that means that the node has stopped or restarted during a call which needs no peer. The error
// then says so, and the hint states the consequence.
func (c *Client) IfStopped(err error, hint string) error {
	if !errors.Is(err, io.EOF) && status.Code(err) != codes.Unavailable {
		return err
	}
	f := stoppedError(c.Dir)
	f.Hint = hint
	return f
}

// isLocalFailure reports whether a call has failed because the local node has stopped or hangs.
func isLocalFailure(err error) bool { return errors.Is(err, ErrStopped) || errors.Is(err, errTimedOut) }

// A stopStatus is a gRPC status that matches ErrStopped.
type stopStatus struct{ status *status.Status }

func (s stopStatus) Error() string              { return s.status.Message() }
func (s stopStatus) GRPCStatus() *status.Status { return s.status }
func (s stopStatus) Is(target error) bool       { return target == ErrStopped }

// explain replaces the error of the latest attempt if the cause is that the node has stopped or hangs, or that the
// context has ended. It passes on the node's other answers.
func (c *call) explain(err error) error {
	if err == nil || errors.Is(err, io.EOF) {
		return err
	}

	code := status.Code(err)
	isAnswer := c.latest.answered.Load()
	isAboutNode := isAnswer && !relaysStatus[c.method]
	deadline, isLimited := c.ctx.Deadline()
	hasExpired := isLimited && !time.Now().Before(deadline) // the node may notice that before the context does
	hasEnded := c.ctx.Err() != nil && !errors.Is(context.Cause(c.ctx), errCallEnded)
	switch {
	case hasExpired, isAboutNode && code == codes.DeadlineExceeded:
		return TimeoutError(c.dir)
	case hasEnded:
		return c.contextError()
	case isAboutNode && code == codes.Unknown && host.HasReason(err, reason.Stopped):
		// Keep the node's text, which may say how far it got. Its code would pass for a rejection.
		refusal := status.Convert(err).Proto()
		refusal.Code = int32(codes.Unavailable)
		return stopStatus{status.FromProto(refusal)}
	case isAboutNode && code == codes.Aborted: // a restart has cut the call, and the node's text says what that means
		return &cli.Failure{Why: err, Code: cli.ExitUnreachable}
	case !isAnswer && code == codes.Unavailable, isAboutNode && code == codes.Canceled:
		f := stoppedError(c.dir)
		if !repeatable[c.method] && c.latest.sent.Load() {
			f.Hint = "it may be restarting, and the request may have taken effect; check that before you repeat the command"
		}
		return f
	}
	return err
}

// contextError returns the error for a call whose context has ended.
func (c *call) contextError() error {
	cause := context.Cause(c.ctx)
	if errors.Is(cause, context.DeadlineExceeded) {
		return TimeoutError(c.dir)
	}
	if _, isExplained := errors.AsType[*cli.Failure](cause); isExplained {
		return cause
	}
	return status.Error(codes.Canceled, cli.Reason(cause))
}

// An attempt records how far one attempt of a call has come. gRPC's errors do not show that: its own have the same codes
// as those of the node.
type attempt struct {
	connected bool
	sent      atomic.Bool // the node may have got the request
	answered  atomic.Bool // the node has sent a status
}

// attemptKey is the key of the *attempt in a call's context, which is the only way to pass it to a stats.Handler.
type attemptKey struct{}

// An attemptRecorder is the [stats.Handler] that fills in attempts.
type attemptRecorder struct{}

func (attemptRecorder) HandleRPC(ctx context.Context, event stats.RPCStats) {
	a := ctx.Value(attemptKey{}).(*attempt)
	switch event.(type) {
	case *stats.Begin: // gRPC begins again if it knows that the node has not read the request
		a.sent.Store(false)
	case *stats.OutHeader:
		a.sent.Store(true)
	case *stats.InTrailer:
		a.answered.Store(true)
	}
}

func (attemptRecorder) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context { return ctx }

func (attemptRecorder) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }

func (attemptRecorder) HandleConn(context.Context, stats.ConnStats) {}
