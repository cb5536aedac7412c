// Package clitest provides a fake admin server and fixtures for testing g2g commands. Only tests
// may import it.
package clitest

import (
	"strings"
	"testing"
	"time"
)

// Timeout is the default deadline for tests. It is generous because a busy machine is slow.
const Timeout = 60 * time.Second

// WantContains reports an error for each wanted string that got does not contain.
func WantContains(t *testing.T, got string, want ...string) {
	t.Helper()
	for _, part := range want {
		if !strings.Contains(got, part) {
			t.Errorf("no %q in\n%s", part, got)
		}
	}
}
