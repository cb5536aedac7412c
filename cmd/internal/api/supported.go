package api

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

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

const (
	restartAdvice = "restart it with this version of g2g"
	// versionTime keeps a node that hangs from delaying the report of an error.
	versionTime = 2 * time.Second
)

// Release returns the version of g2g that the node runs, or "" if it does not answer or report one.
func (c *Client) Release(ctx context.Context) string {
	s, _ := within(ctx, versionTime, c.RPC.Show, &adminpb.ShowRequest{})
	return s.GetSelf().GetRelease()
}

// Outdated returns the advice to restart the node if it runs an earlier release than this binary,
// as after the binary was replaced. Otherwise, or if the node does not answer, it returns "".
func (c *Client) Outdated(ctx context.Context) string {
	running, own := c.Release(ctx), cli.BuildVersion().Version
	if !health.Before(running, own) {
		return ""
	}
	if c.On != nil {
		return fmt.Sprintf("%s runs g2g %s, which may lack what you asked for", c.On.Name, running)
	}
	return fmt.Sprintf("the node still runs g2g %s, which may lack what you asked for; %s (%s)", running, restartAdvice, own)
}

// Explain adds the advice of [Client.Outdated] to the hint of an error that an earlier release may have caused. Such a
// node cannot distinguish a newer feature from a mistake, so the advice applies to any general failure, usage error or
// failed lookup.
func (c *Client) Explain(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	f := cli.Explain(err)
	if f.Mute || f.Outdated || !slices.Contains([]int{cli.ExitFailed, cli.ExitUsage, cli.ExitNobody}, f.Code) {
		return err
	}
	advice := c.Outdated(ctx)
	if advice == "" {
		return err
	}

	if c.On == nil {
		f.Why = OrTooOld(f.Why, "this command")
	}
	if f.Hint != "" {
		f.Hint += "; "
	}
	f.Hint += advice
	f.Outdated = true
	return &f
}

// firstToRefuse is the first release whose nodes refuse members before oldestSupported.
const firstToRefuse = "v0.9.0"

// CheckUpgrade returns an error if this release would refuse members that the node running in dir accepts. Such an upgrade
// could lock out an operator who logs in through one of them. CheckUpgrade returns nil if no node is running.
func CheckUpgrade(ctx context.Context, dir string) error {
	node, err := Dial(ctx, dir)
	if errors.Is(err, ErrNoNode) {
		return nil
	}
	if err != nil {
		return err
	}
	defer node.Close()

	p, err := node.Snapshot(ctx)
	if err != nil {
		return err
	}
	release := p.Self.Status.Release
	peers := slices.DeleteFunc(p.Peers, isEvicted)

	switch {
	case len(peers) == 0 || p.Self.Status.Evicted != "": // it has no one to lose
		return nil
	case isUnsupported(release):
		return unsupported(dir, release)
	case health.Before(release, firstToRefuse):
		return checkMembersSupported(ctx, node, peers)
	}
	return nil
}

// checkMembersSupported returns an error that names the members before 0.8, among the node's peers and beyond its view.
// Those that are not running count too, because they would be refused when they return.
func checkMembersSupported(ctx context.Context, node *Client, peers []PeerView) error {
	members, err := node.Members(ctx, &adminpb.MembersRequest{})
	if err != nil && !cannotLookUp(err) {
		return err
	}

	var names []string
	for _, peer := range slices.Concat(peers, members.Peers) {
		if peer.Release == "" && !isEvicted(peer) { // member records name the release from 0.8 on
			names = append(names, peer.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}

	// The remedy is no hint, because g2g restart passes on only the reason.
	slices.Sort(names)
	return &cli.Failure{
		Why: fmt.Errorf("this release would refuse the members that run a release before 0.8: %s; upgrade them to 0.8 first, "+
			"or run g2g forget or g2g evict for those that will not return", cli.ListFirst(slices.Compact(names))),
		Code: cli.ExitFailed,
	}
}

func isEvicted(p PeerView) bool { return p.State == StateEvicted }
