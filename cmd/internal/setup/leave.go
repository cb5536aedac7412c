package setup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// exitTimeout is longer than a node takes to leave and exit, not counting stop.timeout.
const exitTimeout = 15 * time.Second

// leave stops the node, waits for its exit, and warns of what it has cut. It returns the number of samples that the node
// could not hand over.
func leave(ctx context.Context, a *cli.App, node *api.Client) (lastCopies int, err error) {
	canRestart := node.CanRestart(ctx)

	// Ask for the report first, because the node may be gone a moment after Leave.
	stop, err := node.RPC.WatchStop(ctx, &adminpb.WatchStopRequest{})
	if err != nil {
		return 0, err
	}
	if err := node.Leave(ctx); err != nil {
		return 0, err
	}
	if err := awaitExit(ctx, a, node); err != nil {
		return 0, err
	}

	report, err := stop.Recv()
	if err != nil && status.Code(err) != codes.Unimplemented { // a node before 0.8 may have no report
		return 0, &cli.Failure{
			Why:  errors.New("the node exited before it had finished stopping, and may have cut calls or kept the last copies of samples"),
			Hint: "check its log, and keep its data directory", Code: cli.ExitUnreachable,
		}
	}
	warnOfTimeout(a, report)
	warnOfLostPaths(a, report)
	if n := int(report.GetUnreplicated()); n > 0 {
		a.Warn("%s may be on only one running member, because the handover lacked the time or the space for a second copy", health.Count(n, "sample"))
		a.Hint(`keep the data directory until "g2g wait --for replicated" has succeeded on the other members`)
	}
	if n := int(report.GetUnshared()); n > 0 {
		a.Note("no other running member replicates, so the data directory may hold the only copy of its %s", health.Count(n, "sample"))
	}
	if canRestart && report.GetCalls() > 0 {
		a.Hint("to restart a node without cutting its TCP connections, use g2g restart instead")
	}
	return int(report.GetLastCopies()), nil
}

// warnOfTimeout prints what a report, which may be nil, says that stop.timeout has cut.
func warnOfTimeout(a *cli.App, r *adminpb.StopReport) {
	timeout := time.Duration(r.GetTimeoutMs()) * time.Millisecond
	if n := r.GetCalls(); n > 0 {
		a.Warn("stop.timeout (%s) passed, so the node cut the calls and connections that were still open: %d", timeout, n)
		a.Hint("to let long calls finish, raise stop.timeout")
	}
	if n := int(r.GetUnconfirmed()); n > 0 {
		a.Warn("stop.timeout (%s) passed before callers confirmed the responses on %s, so their calls may have failed",
			timeout, health.Count(n, "connection"))
	}
}

// warnOfLostPaths prints the rest of a report.
func warnOfLostPaths(a *cli.App, r *adminpb.StopReport) {
	if n := int(r.GetAbsent()); n > 0 {
		a.Warn("the node ended %s that had no path to the caller", health.Count(n, "session"))
	}
	if n := int(r.GetRelayed()); n > 0 {
		a.Warn("the node closed %s between other members; their calls continue only if the caller is patient and finds another path", health.Count(n, "relayed connection"))
	}
}

// awaitExit waits until the leaving node has exited and released its data directory. It watches the
// existing connection, because a service manager may already have restarted the node.
func awaitExit(ctx context.Context, a *cli.App, node *api.Client) error {
	limit := exitTimeout
	if loaded, err := a.Load(node.Dir, nil); err == nil {
		limit += loaded.Config.Stop.Timeout
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for ctx.Err() == nil {
		// The connection stays ready until the node closes its admin socket.
		if node.Conn.GetState() == connectivity.Ready {
			node.Conn.WaitForStateChange(ctx, connectivity.Ready)
		} else if released(ctx, node.Dir) {
			return nil
		}
	}
	return fmt.Errorf("the node in %s began shutting down but did not stop within %s", node.Dir, limit)
}

// released reports whether a node that has closed its admin socket has also unlocked dir. It blocks for a moment
// if dir is locked.
func released(ctx context.Context, dir string) bool {
	free, err := store.Open(dir)
	if err == nil {
		_ = free.Close() // nothing was written
	}
	if !errors.Is(err, store.ErrBusy) {
		return true
	}
	// If a node answers, the lock belongs to a restarted node, so the old one has released it.
	restarted, err := api.Dial(ctx, dir)
	if err == nil {
		restarted.Close()
	}
	return err == nil
}

// NewLeaveCommand returns the leave command.
func NewLeaveCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:     "leave",
		Aliases: []string{"stop"},
		Short:   "Stop the node gracefully",
		Long: `Notifies peers that this node is leaving, waits up to stop.timeout for calls in flight to finish,
and stops the node. Peers show the node as left rather than dead. If the node had to cut calls or
connections, the command warns with their number, and still exits with status 0.

In the same time, the node hands over the samples that have fewer than two other copies, unless no
other running member replicates. If one is left with none, the node still stops and keeps it on
disk, but the command exits with status 3. It also does if the node is killed while it stops.

An SSH session through this node ends too, so you need another way in to start the node again.
To apply settings or a new binary without ending it, use "g2g restart" instead.

The node remains a member and its credentials stay valid, so "g2g serve" reconnects it without a
new token. To revoke the credentials, for example when you decommission the machine, use
"g2g evict". An evicted node hands nothing over, so stop a node that you trust first.`,
		Example: "  g2g leave",
		Args:    cli.ExactArgs(0),
	}

	c.RunE = func(c *cobra.Command, _ []string) error {
		dir, err := a.Dir()
		if err != nil {
			return err
		}

		// An upgrade stops the old node with the new binary, so this command accepts a node of any release.
		node, err := api.Dial(c.Context(), dir)
		if err != nil {
			return err
		}
		defer node.Close()

		restartHint := "start it again with " + cli.ServeCommand(dir, a.AtDir(dir))
		if running, err := node.Config(c.Context()); err == nil && !running.Reloadable {
			restartHint = "to start it again, restart the program that embeds it"
		}
		lastCopies, err := leave(c.Context(), a, node)
		if err != nil {
			return err
		}
		if lastCopies > 0 {
			return &cli.Failure{
				Why: fmt.Errorf("the node in %s has left, but could not hand over %s that may have no copy on a running member",
					dir, health.Count(lastCopies, "sample")),
				Hint: `keep its data directory, which still holds them; start the node again, and run "g2g wait --for replicated" ` +
					"to finish or to see the cause; a handover needs members that answer and have space, and enough data.rate and stop.timeout",
				Code: cli.ExitUnreachable,
			}
		}

		a.Note("the node in %s has left; %s", dir, restartHint)
		return nil
	}
	return c
}
