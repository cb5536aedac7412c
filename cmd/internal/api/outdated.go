package api

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

const (
	restartAdvice = "restart it with this version of g2g"
	// versionTime keeps a node that hangs from delaying the report of an error.
	versionTime = 2 * time.Second
)

// Release returns the version of g2g that the node runs, or "" if it does not answer or report one.
func (c *Client) Release(ctx context.Context) string {
	s, _ := within(ctx, versionTime, c.RPC.Show, &adminpb.ShowRequest{})
	return s.GetSelf().GetRelease()
}

// Outdated returns the advice to restart the node if it runs an earlier release than this binary,
// as after the binary was replaced. Otherwise, or if the node does not answer, it returns "".
func (c *Client) Outdated(ctx context.Context) string {
	running, own := c.Release(ctx), cli.BuildVersion().Version
	if !health.Before(running, own) {
		return ""
	}
	if c.On != nil {
		return fmt.Sprintf("%s runs g2g %s, which may lack what you asked for", c.On.Name, running)
	}
	return fmt.Sprintf("the node still runs g2g %s, which may lack what you asked for; %s (%s)", running, restartAdvice, own)
}

// Explain adds the advice of [Client.Outdated] to the hint of an error that an earlier release may have caused. Such a
// node cannot distinguish a newer feature from a mistake, so the advice applies to any general failure, usage error or
// failed lookup.
func (c *Client) Explain(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	f := cli.Explain(err)
	if f.Mute || f.Outdated || !slices.Contains([]int{cli.ExitFailed, cli.ExitUsage, cli.ExitNobody}, f.Code) {
		return err
	}
	advice := c.Outdated(ctx)
	if advice == "" {
		return err
	}

	if c.On == nil {
		f.Why = OrTooOld(f.Why, "this command")
	}
	if f.Hint != "" {
		f.Hint += "; "
	}
	f.Hint += advice
	f.Outdated = true
	return &f
}
