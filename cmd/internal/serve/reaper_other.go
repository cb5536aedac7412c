//go:build !linux

package serve

import "os/exec"

func runChild(c *exec.Cmd) error { return c.Run() }

func startChild(c *exec.Cmd) error { return c.Start() }

func waitChild(c *exec.Cmd) error { return c.Wait() }

// startReaper does nothing, because a node is PID 1 only in a Linux container.
func startReaper(bool) (stop func()) { return func() {} }
