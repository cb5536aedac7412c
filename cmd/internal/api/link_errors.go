package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/reason"
)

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
