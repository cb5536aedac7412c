package api

import (
	"context"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/tui"
)

// A Console runs the code of commands on behalf of the dashboard. Command packages embed it to
// implement their part of tui.Console.
type Console struct {
	Dir     string
	DirFlag string  // to append to a displayed command
	On      *Member // the member that the dashboard shows; nil for the local node
}

// Capture calls f with a connection to the node, and returns what it printed.
func (c Console) Capture(ctx context.Context, f func(*cli.App, *Client) error) (string, error) {
	var out strings.Builder
	a := cli.NewApp(strings.NewReader(""), &out, &out, nil)
	a.DirFlag = c.Dir

	node, err := c.On.Dial(ctx, c.Dir)
	if err == nil {
		defer node.Close()
		err = node.Explain(ctx, f(a, node))
	}

	// Remove "g2g: " from the start of each line. The temporary newline makes the first line match too.
	text := strings.ReplaceAll("\n"+out.String(), "\ng2g: ", "\n")[1:]
	if err != nil {
		return text, cli.WithHint(err)
	}
	return text, nil
}

// Dial connects a dashboard to the console's node. It is a [tui.Dial].
func (c Console) Dial(ctx context.Context) (tui.Conn, error) {
	node, err := c.On.Dial(ctx, c.Dir)
	if err != nil {
		return tui.Conn{}, err
	}
	return tui.Conn{AdminClient: node.RPC, Close: node.Close}, nil
}

// Inspect returns the console of a member that answers, and the name of the local node.
func (c Console) Inspect(ctx context.Context, member string) (_ Console, localName string, err error) {
	node, err := DialMember(ctx, c.Dir, member, c.DirFlag)
	if err != nil {
		return Console{}, "", err
	}
	defer node.Close()
	if err := node.Probe(ctx); err != nil {
		return Console{}, "", err
	}

	local, err := within(ctx, CallTimeout, adminpb.NewAdminClient(node.Conn).Show, &adminpb.ShowRequest{})
	c.On = node.On
	return c, local.GetSelf().GetName(), err
}

// A Connect points a dashboard at the node in a data directory.
type Connect func(opt *tui.Options, dir string)
