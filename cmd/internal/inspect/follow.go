package inspect

import (
	"context"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// reconnectTimeout is how long follow waits for a node to return. It covers an upgrade or a crash.
const reconnectTimeout = time.Minute

// follow runs call, and runs it again each time the node restarts. It fails if no node is running
// at first, or if the node does not return within reconnectTimeout.
func follow(ctx context.Context, a *cli.App, call func(*api.Client) error) error {
	dir, err := a.Dir()
	if err != nil {
		return err
	}
	node, err := api.Dial(ctx, dir)
	for err == nil {
		err = call(node)
		node.Close()
		if ctx.Err() != nil || cli.CodeOf(err) != cli.ExitUnreachable {
			return err
		}
		a.Note("%s; waiting to reconnect", cli.Reason(err))
		if node, err = redial(ctx, dir, reconnectTimeout); err == nil {
			a.Note("reconnected to the node in %s", dir)
		}
	}
	return err
}

// redial dials the node in dir, and retries for the given time while it is unreachable.
func redial(ctx context.Context, dir string, within time.Duration) (*api.Client, error) {
	for end := time.Now().Add(within); ; {
		cli.Pause(ctx, cli.RetryInterval)
		node, err := api.Dial(ctx, dir)
		if err == nil || cli.CodeOf(err) != cli.ExitUnreachable || !time.Now().Before(end) {
			return node, err
		}
	}
}
