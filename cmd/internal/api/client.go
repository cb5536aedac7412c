// Package api is the client that commands use to call a node's admin socket. It also owns what the commands share on
// top of that: the JSON output types, the resolution of peer names, the KEY:VALUE filters, the shell completions and the
// conditions of g2g wait.
//
// It defines no command, and neither starts a node nor opens its data directory; see package local. A completion
// must neither print an error nor wait longer than cli.CompletionTimeout.
package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/proto/adminpb"
)

const (
	// CallTimeout is the timeout of a simple call.
	CallTimeout = 10 * time.Second
	// dialTimeout is the timeout for connecting to the socket. Only an overloaded machine needs it.
	dialTimeout = 5 * time.Second
	// joinTime is longer than a node takes to try all addresses of a token, so that the command
	// reports the node's error instead of a timeout.
	joinTime = 100 * time.Second
)

// ErrNoNode means that no process serves the admin socket.
var ErrNoNode = errors.New("no node is running")

// Client calls the admin API of the node that is running in a data directory.
type Client struct {
	Conn *grpc.ClientConn
	RPC  adminpb.AdminClient
	Dir  string
	On   *Member // if not nil, RPC goes through the node to that member
}

// Dial connects to the node in dir, or returns a wrapped ErrNoNode. The caller must call Close. It accepts a node of any
// release, so most commands use [Open] or [OpenDir].
func Dial(ctx context.Context, dir string) (*Client, error) {
	// gRPC connects lazily, so probe the socket first to report a missing node right away.
	if err := probeSocket(ctx, dir); err != nil {
		return nil, err
	}
	conn, err := connect(dir)
	if err != nil {
		return nil, fmt.Errorf("cannot connect to the node in %s: %w", dir, err)
	}
	return &Client{Conn: conn, RPC: adminpb.NewAdminClient(conn), Dir: dir}, nil
}

// probeSocket returns an error unless the admin socket of dir is open.
func probeSocket(ctx context.Context, dir string) error {
	probe, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "unix", host.AdminSocket(dir))
	if err != nil {
		return noNode(ctx, dir, err)
	}
	_ = probe.Close()
	return nil
}

// noNode explains a failure to connect to the admin socket.
func noNode(ctx context.Context, dir string, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if errors.Is(err, fs.ErrPermission) {
		return &cli.Failure{
			Why:  fmt.Errorf("cannot connect to the node in %s: permission denied", dir),
			Hint: "run this command as the same user as the node", Code: cli.ExitRefused,
		}
	}
	if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
		return TimeoutError(dir)
	}
	return &cli.Failure{
		Why:  fmt.Errorf("%w in %s", ErrNoNode, dir),
		Hint: cli.OrService(dir, "start the node with "+cli.ServeCommand(dir, " --dir "+cli.ShellWord(dir))), Code: cli.ExitUnreachable,
	}
}

// within makes a unary call with a time limit.
func within[Request, Reply any](
	ctx context.Context, limit time.Duration, call func(context.Context, Request, ...grpc.CallOption) (Reply, error), request Request,
) (Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return call(ctx, request)
}

// each makes a streaming call, and passes its replies to visit until the stream ends or visit fails. It returns nil if
// the stream ends normally.
func each[Request, Reply any](
	ctx context.Context, call func(context.Context, Request, ...grpc.CallOption) (grpc.ServerStreamingClient[Reply], error), request Request,
	visit func(*Reply) error,
) error {
	stream, err := call(ctx, request)
	for err == nil {
		var reply *Reply
		if reply, err = stream.Recv(); errors.Is(err, io.EOF) {
			return nil
		} else if err == nil {
			err = visit(reply)
		}
	}
	return err
}

// Close closes the connection to the node.
func (c *Client) Close() { _ = c.Conn.Close() }

// Snapshot returns a snapshot of the node's state.
func (c *Client) Snapshot(ctx context.Context) (Snapshot, error) {
	s, err := within(ctx, CallTimeout, c.RPC.Show, &adminpb.ShowRequest{})
	if err != nil {
		return Snapshot{}, err
	}
	return c.On.snapshotOf(s), nil
}

// Watch calls visit with the current snapshot and each new one, until visit fails, ctx is done or the node stops. It
// never returns nil.
func (c *Client) Watch(ctx context.Context, visit func(Snapshot) error) error {
	return c.watch(ctx, &adminpb.WatchRequest{}, visit)
}

func (c *Client) watch(ctx context.Context, request *adminpb.WatchRequest, visit func(Snapshot) error) error {
	ctx, cancel := withoutDeadline(ctx)
	defer cancel()
	err := each(ctx, c.RPC.Watch, request, func(s *adminpb.Snapshot) error { return visit(c.On.snapshotOf(s)) })
	return c.ended(err)
}

// withoutDeadline returns a context that ends with ctx but has no deadline. gRPC would send a
// deadline to the node, and the stream's end could then be mistaken for the node stopping.
func withoutDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	detached, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, cancel)
	return detached, func() { stop(); cancel() }
}

// ended returns the error for a stream that ended too early with err. If err is nil or the connection was lost, the node
// has stopped.
func (c *Client) ended(err error) error {
	if err == nil && c.On != nil { // the connection to a member explains all errors itself
		return c.On.failure(cli.ExitUnreachable, errors.New("it has stopped"))
	}
	if err == nil || status.Code(err) == codes.Unavailable {
		return stoppedError(c.Dir)
	}
	return err
}

// Events calls visit for each stored event that is newer than since, or for all if since is 0. With follow, it continues
// with new events.
func (c *Client) Events(ctx context.Context, since time.Duration, follow bool, visit func(EventView) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	req := &adminpb.EventsRequest{SinceMs: since.Milliseconds(), Follow: follow}
	err := each(ctx, c.RPC.Events, req, func(e *adminpb.Event) error {
		e.Detail = c.On.Quote(e.GetDetail())
		return visit(EventOf(e))
	})
	// A followed stream should never end, so even a normal end means that the node has stopped.
	if err != nil || follow {
		return c.ended(err)
	}
	return nil
}
