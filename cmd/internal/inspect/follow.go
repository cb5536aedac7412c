package inspect

import (
	"context"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// awayTime is how long a node may be away while its stream is followed: an upgrade or a crash is over by then.
const awayTime = time.Minute

// follow calls again when the node went away and is back: a stream outlives a restart. A node that is not there at first, or stays away,
// is an error.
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
		if node, err = awaited(ctx, dir, awayTime); err == nil {
			a.Note("reconnected to the node in %s", dir)
		}
	}
	return err
}

// awaited reaches the node in a folder once one runs there, and for some time tries again.
func awaited(ctx context.Context, dir string, within time.Duration) (*api.Client, error) {
	for end := time.Now().Add(within); ; {
		cli.Pause(ctx, cli.RetryInterval)
		node, err := api.Dial(ctx, dir)
		if err == nil || cli.CodeOf(err) != cli.ExitUnreachable || !time.Now().Before(end) {
			return node, err
		}
	}
}
