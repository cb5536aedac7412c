package api

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// oldestSupported is the earliest release of a running node that commands work with.
const oldestSupported = "v0.8.0"

// ErrUnsupported means that the running node is of a release before 0.8. Its text is the remedy, which therefore also
// appears where hints do not, as in the dashboard.
var ErrUnsupported = errors.New("upgrade the node to 0.8 first (commit e5c0ad9e, see docs/upgrade.md)")

// OpenDir is like [Dial], but every call of the client fails with a wrapped ErrUnsupported if the node is of a release
// before 0.8. Such a node never receives the call.
func OpenDir(ctx context.Context, dir string) (*Client, error) {
	c, err := Dial(ctx, dir)
	if err != nil {
		return nil, err
	}
	c.RPC = adminpb.NewAdminClient(&supportedConn{conn: c.Conn, dir: dir})
	return c, nil
}

// CheckSupported returns a wrapped ErrUnsupported if a node of a release before 0.8 is running in dir. It returns nil
// if no node answers. A command needs it only if it acts before its first call, or ignores that call's error.
func CheckSupported(ctx context.Context, dir string) error {
	ctx, cancel := context.WithTimeout(ctx, versionTime)
	defer cancel()

	c, err := Dial(ctx, dir)
	if err != nil {
		return nil // the command's own call reports it
	}
	defer c.Close()
	if err := (&supportedConn{conn: c.Conn, dir: dir}).check(ctx); errors.Is(err, ErrUnsupported) {
		return err
	}
	return nil
}

// A supportedConn checks the node's release before the first call. The check shares that call's deadline, so it adds no
// wait for a node that hangs, and a slow node does not escape it.
type supportedConn struct {
	conn   *grpc.ClientConn
	dir    string
	passed atomic.Bool
}

// Invoke implements [grpc.ClientConnInterface].
func (c *supportedConn) Invoke(ctx context.Context, method string, request, reply any, opts ...grpc.CallOption) error {
	if err := c.check(ctx); err != nil {
		return err
	}
	return c.conn.Invoke(ctx, method, request, reply, opts...)
}

// NewStream implements [grpc.ClientConnInterface].
func (c *supportedConn) NewStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	if err := c.check(ctx); err != nil {
		return nil, err
	}
	return c.conn.NewStream(ctx, desc, method, opts...)
}

// check returns the refusal of a node before 0.8. It also fails if the node has stopped or hangs, so that the call that
// follows does not wait for it a second time.
func (c *supportedConn) check(ctx context.Context) error {
	if c.passed.Load() {
		return nil
	}
	node := adminpb.NewAdminClient(c.conn)

	// Only a snapshot names the release, and it grows with the network. Inspect is new in 0.8 and rejects an empty
	// request at once, so only a node that lacks it is asked for a snapshot.
	err := each(ctx, node.Inspect, &adminpb.InspectRequest{}, func(*adminpb.InspectResponse) error { return nil })
	if status.Code(err) == codes.Unimplemented {
		var snapshot *adminpb.Snapshot
		snapshot, err = node.Show(ctx, &adminpb.ShowRequest{})
		release := snapshot.GetSelf().GetRelease()
		if isUnsupported(release) && answered(err) {
			return unsupported(c.dir, release)
		}
	}

	if isLocalFailure(err) {
		return err
	}
	c.passed.Store(answered(err))
	return nil
}

// isUnsupported reports whether a node's release, which is empty if it reports none, is before 0.8.
func isUnsupported(release string) bool {
	return release == "" || health.Before(release, oldestSupported)
}

// answered reports whether a call that ended with err, which may be nil, got a reply from the node.
func answered(err error) bool {
	code := cli.CodeOf(err)
	return code != cli.ExitUnreachable && code != cli.ExitInterrupted
}

// unsupported returns the refusal of the node in dir. Its release is empty if it reports none.
func unsupported(dir, release string) error {
	runs := "a release of g2g before 0.8"
	if release != "" {
		runs = "g2g " + health.WithoutCommit(release)
	}
	return &cli.Failure{
		Why: fmt.Errorf("the node in %s runs %s; %w", dir, runs, ErrUnsupported),
		Hint: "until then, use the g2g binary of the node's own release; if no other member runs a release before 0.8, " +
			"you can instead stop the node with g2g leave, and start it with this release",
		Code: cli.ExitFailed, Outdated: true,
	}
}
