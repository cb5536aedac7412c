package api

import (
	"context"
	"runtime"
)

// CanRestart reports whether a hint may suggest g2g restart for the node. That excludes Windows, embedded nodes and a
// node that does not answer.
func (c *Client) CanRestart(ctx context.Context) bool {
	if runtime.GOOS == "windows" {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, versionTime)
	defer cancel()
	running, _ := c.Config(ctx)
	return running.Reloadable
}

// RestartHint returns the step that applies a setting in g2g.toml that needs a restart. The argument atDir is the --dir of
// the suggested command, if any. The step does not apply a changed flag, environment variable or systemd unit.
func (c *Client) RestartHint(ctx context.Context, atDir string) string {
	if c.CanRestart(ctx) {
		return "run g2g restart" + atDir
	}
	return "restart the node"
}
