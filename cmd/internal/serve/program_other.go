//go:build !unix

package serve

import (
	"os"
	"os/exec"
	"time"
)

func isolate(*exec.Cmd) (finish func(), err error) { return func() {}, nil }

func terminateGroup(p *os.Process) error { return p.Kill() }

func killGroup(*os.Process, time.Time) {}
