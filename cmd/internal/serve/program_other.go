//go:build !unix

package serve

import (
	"os"
	"os/exec"
	"time"
)

func inGroup(*exec.Cmd) {}

func endGroup(p *os.Process) error { return p.Kill() }

func killGroup(*os.Process, time.Time) {}
