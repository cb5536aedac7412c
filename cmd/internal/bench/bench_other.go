//go:build !linux

package bench

import (
	"fmt"
	"os/exec"
	"runtime"

	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// checkSupported returns the reason why benchmarks cannot run on this system.
func checkSupported() error {
	return &cli.Failure{
		Why:  fmt.Errorf("not supported on %s: benchmarks require Linux process and interface counters", runtime.GOOS),
		Hint: "to run a local network without measuring it, use g2g demo --headless", Code: cli.ExitFailed,
	}
}

// KillWithParent does nothing outside Linux.
func KillWithParent(*exec.Cmd) {}

func (b *fleet) counters() (reading, error) { return reading{}, checkSupported() }

func (b *fleet) memory() (mean, largest int64, err error) { return 0, 0, checkSupported() }

func (v *nodeProcess) pause() error { return checkSupported() }

func (v *nodeProcess) resume() error { return checkSupported() }

// LoadAverage returns 0 outside Linux.
func LoadAverage() float64 { return 0 }
