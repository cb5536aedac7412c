package setup

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/connectivity"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/store"
)

// goneTime is longer than a node takes to say goodbye and to end, beside what stop.timeout gives its calls.
const goneTime = 15 * time.Second

// gone waits until the node that was told to leave has ended and its folder is free. It asks no new one: whoever looks after the node may have started
// it again.
func gone(ctx context.Context, a *cli.App, node *api.Client) error {
	limit := goneTime
	if loaded, err := a.Load(node.Dir, nil); err == nil {
		limit += loaded.Config.Stop.Timeout
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for node.Conn.GetState() == connectivity.Ready {
		if !node.Conn.WaitForStateChange(ctx, connectivity.Ready) {
			return fmt.Errorf("the node in %s began shutting down but did not stop within %s", node.Dir, limit)
		}
	}
	if free, err := store.Open(node.Dir); err == nil { // it waits for a process that is just ending
		return free.Close()
	}
	return nil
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
"g2g evict".`,
		Example: "  g2g leave",
		Args:    cli.ExactArgs(0),
	}
	c.RunE = func(c *cobra.Command, _ []string) error {
		dir, err := a.Dir()
		if err != nil {
			return err
		}
		err = api.Call(c.Context(), a, func(node *api.Client) error {
			if err := node.Leave(c.Context()); err != nil {
				return err
			}
			return gone(c.Context(), a, node)
		})
		if err != nil {
			return err
		}
		a.Note("the node in %s has left; start it again with g2g serve%s", dir, a.AtDir(dir))
		return nil
	}
	return c
}
