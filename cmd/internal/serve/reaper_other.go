//go:build !linux

package serve

import (
	"context"
	"os/exec"
)

func runChild(c *exec.Cmd) error { return c.Run() }

// reapOrphans does nothing, because a node is PID 1 only in a Linux container.
func reapOrphans(context.Context) {}
