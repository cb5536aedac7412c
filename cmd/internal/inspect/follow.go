package inspect

import (
	"context"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// reconnectTimeout is how long follow waits for a node to return. It covers an upgrade or a crash.
const reconnectTimeout = time.Minute

// follow runs call, and runs it again each time the node restarts. It fails if the node does not answer
// at first, or if it does not return within reconnectTimeout. With --on, the same goes for that member.
func follow(ctx context.Context, a *cli.App, call func(*api.Client) error) error {
	node, err := api.Open(ctx, a)
	if err != nil {
		return err
	}
	if err := node.Probe(ctx); err != nil {
		node.Close()
		return err
	}

	dir, member := node.Dir, node.On
	name := "the node in " + dir
	if member != nil {
		name = member.Name
	}

	for err == nil {
		err = call(node)
		node.Close()
		if ctx.Err() != nil || cli.CodeOf(err) != cli.ExitUnreachable {
			return err
		}
		a.Note("%s; waiting to reconnect", cli.Reason(err))
		if node, err = redial(ctx, dir, member, reconnectTimeout); err == nil {
			a.Note("reconnected to %s", name)
		}
	}
	return err
}

// redial connects to the node in dir or, through it, to a member. It retries for the given time while that is unreachable.
func redial(ctx context.Context, dir string, member *api.Member, within time.Duration) (*api.Client, error) {
	for end := time.Now().Add(within); ; {
		cli.Pause(ctx, cli.RetryInterval)
		node, err := member.Dial(ctx, dir)
		if err == nil {
			if err = node.Probe(ctx); err == nil {
				return node, nil
			}
			node.Close()
		}
		if cli.CodeOf(err) != cli.ExitUnreachable || !time.Now().Before(end) {
			return nil, err
		}
	}
}
