package setup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/connectivity"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/store"
)

// exitTimeout is longer than a node takes to leave and exit, not counting stop.timeout.
const exitTimeout = 15 * time.Second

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
and stops the node. Peers show the node as left rather than dead.

The node remains a member and its credentials stay valid, so "g2g serve" reconnects it without a
new token. To revoke the credentials, for example when you decommission the machine, use
"g2g evict" before you stop the node.`,
		Example: "  g2g leave",
		Args:    cli.ExactArgs(0),
	}
	c.RunE = func(c *cobra.Command, _ []string) error {
		dir, err := a.Dir()
		if err != nil {
			return err
		}
		restartHint := "start it again with " + cli.ServeCommand(dir, a.AtDir(dir))
		err = api.Call(c.Context(), a, func(node *api.Client) error {
			if running, err := node.Config(c.Context()); err == nil && !running.Reloadable {
				restartHint = "to start it again, restart the program that embeds it"
			}
			if err := node.Leave(c.Context()); err != nil {
				return err
			}
			return awaitExit(c.Context(), a, node)
		})
		if err != nil {
			return err
		}
		a.Note("the node in %s has left; %s", dir, restartHint)
		return nil
	}
	return c
}
