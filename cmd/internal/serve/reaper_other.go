//go:build !linux

package serve

import "os/exec"

func runChild(c *exec.Cmd) error { return c.Run() }

// startReaper does nothing, because a node is PID 1 only in a Linux container.
func startReaper(bool) (stop func()) { return func() {} }
