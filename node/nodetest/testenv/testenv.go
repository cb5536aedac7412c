// Package testenv checks what g2g's own tests need from the machine: programs, privileges and time.
// This package is not meant for programs to import.
//
// It lives outside an internal directory only because tests below cmd, docs,
// node and tui all use it.
package testenv

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
)

// strictVariable turns a missing prerequisite into a failure. .ci/run sets it. The common CI
// variable is not used, because hosted runners set it on machines that lack root or protoc.
const strictVariable = "TESTENV_STRICT"

// Missing ends a test whose prerequisite is unavailable. It skips the test with the given reason,
// or fails it if TESTENV_STRICT is 1.
func Missing(t testing.TB, format string, args ...any) {
	t.Helper()
	reason := fmt.Sprintf(format, args...)
	if os.Getenv(strictVariable) == "1" {
		t.Fatalf("%s (%s=1 forbids skipping)", reason, strictVariable)
	}
	t.Skip(reason)
}

// NeedPrograms calls Missing unless every named program is in PATH.
func NeedPrograms(t testing.TB, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			Missing(t, "%s is not in PATH", name)
		}
	}
}

// NeedRoot calls Missing unless the test runs as root. The purpose completes "root is required to".
func NeedRoot(t testing.TB, purpose string) {
	t.Helper()
	if os.Geteuid() != 0 {
		Missing(t, "root is required to %s", purpose)
	}
}
