//go:build unix

package serve

import (
	"os"
	"os/exec"
	"syscall"
	"time"
)

// inGroup has a program begin a process group, to which all belongs that it starts.
func inGroup(c *exec.Cmd) { c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }

// endGroup asks a program, and what it started, to end.
func endGroup(p *os.Process) error {
	if syscall.Kill(-p.Pid, syscall.SIGTERM) != nil {
		return os.ErrProcessDone
	}
	return nil
}

// killGroup waits for the last of the group until a time, then kills what is left.
func killGroup(p *os.Process, until time.Time) {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for time.Now().Before(until) {
		if syscall.Kill(-p.Pid, 0) != nil {
			return
		}
		<-tick.C
	}
	_ = syscall.Kill(-p.Pid, syscall.SIGKILL)
}
