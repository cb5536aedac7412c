package testenv

import (
	"fmt"
	"os"
	"runtime"
	"sync"
	"testing"
)

// recorder records how a check ends a test.
type recorder struct {
	testing.TB
	outcome string
}

func (r *recorder) Skip(args ...any) {
	r.outcome = "skip: " + fmt.Sprint(args...)
	runtime.Goexit()
}

func (r *recorder) Fatalf(format string, args ...any) {
	r.outcome = "fail: " + fmt.Sprintf(format, args...)
	runtime.Goexit()
}

// NeedPrograms skips a test if a program is missing, or fails it if TESTENV_STRICT is 1. An empty want means that the
// test continues.
func TestMissingProgramSkipsUnlessStrict(t *testing.T) {
	present, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ strict, program, want string }{
		{"", present, ""},
		{"1", present, ""},
		{"", "no-such-program", "skip: no-such-program is not in PATH"},
		{"1", "no-such-program", "fail: no-such-program is not in PATH (TESTENV_STRICT=1 forbids skipping)"},
	} {
		t.Setenv(strictVariable, c.strict)
		r := &recorder{TB: t}
		// The check needs its own goroutine, because the recorder ends it with runtime.Goexit.
		var check sync.WaitGroup
		check.Go(func() { NeedPrograms(r, present, c.program) })
		check.Wait()
		if r.outcome != c.want {
			t.Errorf("strict %q, program %s: got %q, want %q", c.strict, c.program, r.outcome, c.want)
		}
	}
}
