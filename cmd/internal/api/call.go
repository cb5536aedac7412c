package api

import (
	"context"
	"errors"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// Open connects to the node that the user selected: the one in the data directory or, with --on, another member. The caller
// must call Close.
func Open(ctx context.Context, a *cli.App) (*Client, error) {
	dir, err := a.Dir()
	if err != nil {
		return nil, err
	}
	if a.On == "" {
		return OpenDir(ctx, dir)
	}

	c, err := DialMember(ctx, dir, a.On, a.AtDir(dir))
	if err == nil {
		a.Note(`inspecting %s; "this node" and advice refer to %s, not to this machine`, cli.Named(c.On.ID, c.On.Name), c.On.Name)
	}
	return c, err
}

// Call connects to the node that the user selected, runs call and closes the connection. It passes the error of call through
// [Client.Explain].
func Call(ctx context.Context, a *cli.App, call func(*Client) error) error {
	c, err := Open(ctx, a)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.Explain(ctx, call(c))
}

// Ask is Call for a call that has a result.
func Ask[T any](ctx context.Context, a *cli.App, call func(*Client) (T, error)) (result T, err error) {
	err = Call(ctx, a, func(c *Client) error {
		result, err = call(c)
		return err
	})
	return result, err
}

// Run returns the RunE of a command that does all of its work with a connection to the node.
func Run(a *cli.App, run func(ctx context.Context, node *Client, args []string) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		return Call(c.Context(), a, func(node *Client) error { return run(c.Context(), node, args) })
	}
}

// Fetch returns a snapshot of the node that the user selected.
func Fetch(ctx context.Context, a *cli.App) (Snapshot, error) { return FetchWith(ctx, a, "") }

// FetchWith is like Fetch, but first has the node look up a peer that may be outside its view.
func FetchWith(ctx context.Context, a *cli.App, peer string) (Snapshot, error) {
	return Ask(ctx, a, func(c *Client) (Snapshot, error) { return c.SnapshotWith(ctx, peer) })
}

// FetchServing is like Fetch, but first has the node look up a service that its view may lack.
func FetchServing(ctx context.Context, a *cli.App, service string) (Snapshot, error) {
	return Ask(ctx, a, func(c *Client) (Snapshot, error) { return c.SnapshotServing(ctx, service) })
}

// TooOld returns the error for a feature that the running node lacks.
func TooOld(feature string) error {
	return &cli.Failure{
		Why: errors.New("the running node does not support " + feature), Hint: restartAdvice, Outdated: true,
	}
}

// OrTooOld returns err, or explains it if the running node lacks the RPC that a feature needs.
func OrTooOld(err error, feature string) error {
	if status.Code(err) == codes.Unimplemented {
		return TooOld(feature)
	}
	return err
}
