package api

import (
	"context"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/tui"
)

// A Console runs the code of commands on behalf of the dashboard. Command packages embed it to
// implement their part of tui.Console.
type Console struct {
	Dir     string
	DirFlag string // to append to a displayed command
}

// Capture calls f with a connection to the node, and returns what it printed.
func (c Console) Capture(ctx context.Context, f func(*cli.App, *Client) error) (string, error) {
	var out strings.Builder
	a := cli.NewApp(strings.NewReader(""), &out, &out, nil)
	a.DirFlag = c.Dir
	err := Call(ctx, a, func(node *Client) error { return f(a, node) })
	// Remove "g2g: " from the start of each line. The temporary newline makes the first line match too.
	text := strings.ReplaceAll("\n"+out.String(), "\ng2g: ", "\n")[1:]
	if err != nil {
		return text, cli.WithHint(err)
	}
	return text, nil
}

// TopDial returns the function with which a dashboard connects to the node in dir.
func TopDial(dir string) tui.Dial {
	return func(ctx context.Context) (tui.Conn, error) {
		c, err := Dial(ctx, dir)
		if err != nil {
			return tui.Conn{}, err
		}
		return tui.Conn{AdminClient: c.RPC, Close: c.Close}, nil
	}
}

// A Connect points a dashboard at the node in a data directory.
type Connect func(opt *tui.Options, dir string)
