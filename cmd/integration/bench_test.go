package integration

import (
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
)

func TestBenchRejectsInvalidFlags(t *testing.T) {
	for _, line := range []string{"--nodes 1", "--nodes 201", "--nodes x", "--seconds 0", "--seconds 3601", "--settle -1s", "--settle 2h", "-o name", "extra"} {
		if got := run(t, "", nil, append([]string{"bench"}, strings.Fields(line)...)...); got.code != cli.ExitUsage {
			t.Errorf("bench %s: exit %d (want %d), stderr %s", line, got.code, cli.ExitUsage, got.err)
		}
	}
}

func TestBenchDetectRejectsInvalidFlags(t *testing.T) {
	for _, line := range []string{"--nodes 2", "--nodes 201", "--rounds 0", "--rounds 101", "--seconds 19", "--faults flood", "-o name", "extra"} {
		if got := run(t, "", nil, append([]string{"bench", "detect"}, strings.Fields(line)...)...); got.code != cli.ExitUsage {
			t.Errorf("bench detect %s: exit %d (want %d), stderr %s", line, got.code, cli.ExitUsage, got.err)
		}
	}
}
