package api

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// Call dials the node that a selects, runs call and closes the connection.
func Call(ctx context.Context, a *cli.App, call func(*Client) error) error {
	dir, err := a.Dir()
	if err != nil {
		return err
	}
	c, err := Dial(ctx, dir)
	if err != nil {
		return err
	}
	defer c.Close()
	return call(c)
}

// Fetch returns a snapshot of the node that a selects.
func Fetch(ctx context.Context, a *cli.App) (p Picture, err error) {
	err = Call(ctx, a, func(c *Client) error {
		p, err = c.Picture(ctx)
		return err
	})
	return p, err
}

// FetchWith is like Fetch, but first has the node look up a peer that may be outside its view.
func FetchWith(ctx context.Context, a *cli.App, peer string) (p Picture, err error) {
	err = Call(ctx, a, func(c *Client) error {
		p, err = c.PictureWith(ctx, peer)
		return err
	})
	return p, err
}

// FetchServing is like Fetch, but first has the node look up a service that its view may lack.
func FetchServing(ctx context.Context, a *cli.App, service string) (p Picture, err error) {
	err = Call(ctx, a, func(c *Client) error {
		p, err = c.PictureServing(ctx, service)
		return err
	})
	return p, err
}

// TooOld returns the error for a feature that the running node lacks.
func TooOld(feature string) error {
	return &cli.Failure{
		Why: errors.New("the running node does not support " + feature), Hint: "restart it with this version of g2g",
	}
}

// OrTooOld returns err, or explains it if the running node lacks the RPC that a feature needs.
func OrTooOld(err error, feature string) error {
	if status.Code(err) == codes.Unimplemented {
		return TooOld(feature)
	}
	return err
}
