// Package api is the client that commands use to call a node's admin socket. It also defines the
// commands' JSON output types, resolves peer names and evaluates the conditions of g2g wait.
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
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/proto/adminpb"
)

const (
	// CallTimeout is how long the node may take over a plain question.
	CallTimeout = 10 * time.Second
	// reachTime is how long its socket may take to open. It opens at once but on a machine that is overloaded.
	reachTime = 5 * time.Second
	// joinTime is longer than a node gives a join by itself, with all addresses of the token: its reason is better than none.
	joinTime = 100 * time.Second
)

// ErrNoNode means that no process serves the admin socket.
var ErrNoNode = errors.New("no node is running")

// Client asks the node that runs in a folder.
type Client struct {
	Conn *grpc.ClientConn
	RPC  adminpb.AdminClient
	Dir  string
}

// Dial reaches the node in a folder, or says that none runs there. The caller must Close.
func Dial(ctx context.Context, dir string) (*Client, error) {
	path := admin.SocketPath(dir)
	probe, err := (&net.Dialer{Timeout: reachTime}).DialContext(ctx, "unix", path)
	if err != nil {
		return nil, noNode(ctx, dir, err)
	}
	_ = probe.Close()
	conn, err := grpc.NewClient("passthrough:///admin",
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithUnaryInterceptor(inTime(dir)),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", path)
		}))
	if err != nil {
		return nil, fmt.Errorf("cannot connect to the node in %s: %w", dir, err)
	}
	return &Client{Conn: conn, RPC: adminpb.NewAdminClient(conn), Dir: dir}, nil
}

// noNode explains why the socket of a folder does not answer.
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
		Hint: fmt.Sprintf("start the node with g2g serve --dir %s", cli.ShellWord(dir)), Code: cli.ExitUnreachable,
	}
}

// inTime says of a node that lets a call run out of time that it is there. Either end may notice first that the time is over.
func inTime(dir string) grpc.UnaryClientInterceptor {
	return func(ctx context.Context, method string, ask, answer any, conn *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		err := call(ctx, method, ask, answer, conn, opts...)
		if err != nil && (errors.Is(ctx.Err(), context.DeadlineExceeded) || status.Code(err) == codes.DeadlineExceeded) {
			return TimeoutError(dir)
		}
		return err
	}
}

// TimeoutError is the error of a node that is there and does not answer in time.
func TimeoutError(dir string) error {
	return &cli.Failure{
		Why:  fmt.Errorf("timed out waiting for the node in %s", dir),
		Hint: "the node may be suspended or overloaded; check its process and log, then try again", Code: cli.ExitUnreachable,
	}
}

// Close closes the connection to the node.
func (c *Client) Close() { _ = c.Conn.Close() }

// Picture is what the node shows now.
func (c *Client) Picture(ctx context.Context) (Picture, error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	s, err := c.RPC.Show(ctx, &adminpb.ShowRequest{})
	if err != nil {
		return Picture{}, err
	}
	return PictureOf(s), nil
}

// Watch hands over the picture, and each new one, until see returns an error or the node goes away.
func (c *Client) Watch(ctx context.Context, see func(Picture) error) error {
	ctx, cancel := withoutDeadline(ctx)
	defer cancel()
	stream, err := c.RPC.Watch(ctx, &adminpb.WatchRequest{})
	if err != nil {
		return err
	}
	for {
		s, err := stream.Recv()
		if err != nil {
			return c.ended(err)
		}
		if err := see(PictureOf(s)); err != nil {
			return err
		}
	}
}

// withoutDeadline ends with ctx but has no deadline of its own: one would travel to the node, and the end of the stream
// that the node then makes could be taken for the end of the node.
func withoutDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	free, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, cancel)
	return free, func() { stop(); cancel() }
}

// ended is the error of a stream that should have gone on.
func (c *Client) ended(err error) error {
	if errors.Is(err, io.EOF) || status.Code(err) == codes.Unavailable {
		return &cli.Failure{Why: fmt.Errorf("the node in %s has stopped", c.Dir), Code: cli.ExitUnreachable}
	}
	return err
}

// Events hands over those kept since some time ago (0: all), and with follow those to come.
func (c *Client) Events(ctx context.Context, since time.Duration, follow bool, see func(EventView) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.RPC.Events(ctx, &adminpb.EventsRequest{SinceMs: since.Milliseconds(), Follow: follow})
	if err != nil {
		return err
	}
	for {
		e, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF) && !follow:
			return nil
		case err != nil:
			return c.ended(err)
		}
		if err := see(EventOf(e)); err != nil {
			return err
		}
	}
}
