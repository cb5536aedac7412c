package cli

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// progressOutput simulates 4.5 seconds of work and returns what was written to stderr. Step one ends before
// progressDelay, step two starts after one second, step three is set twice after three seconds, and a last step is set
// after End.
func progressOutput(t *testing.T, term Terminal) string {
	var stderr strings.Builder
	synctest.Test(t, func(t *testing.T) {
		term.Err = &stderr
		p := term.Progress("one")
		defer p.End()
		time.Sleep(time.Second)
		p.Step("two")
		time.Sleep(2 * time.Second)
		p.Step("three\x1b")
		p.Step("three\x1b")
		time.Sleep(1500 * time.Millisecond)
		p.End()
		p.Step("too late")
	})
	return stderr.String()
}

func TestProgressPrintsOneLinePerStepWithoutATerminal(t *testing.T) {
	if got, want := progressOutput(t, Terminal{}), "g2g: two (2.0s)\ng2g: three\\x1b (3.0s)\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestProgressRewritesOneLineOnATerminal(t *testing.T) {
	got := progressOutput(t, Terminal{Live: true})
	if strings.Contains(got, "\n") || !strings.Contains(got, clearLine+"g2g: two (2.0s)") || !strings.HasSuffix(got, clearLine) {
		t.Errorf("got %q, want one line that is rewritten and finally cleared", got)
	}
}

// No progress is shown with -q, or for work that ends before progressDelay.
func TestProgressIsSilent(t *testing.T) {
	if got := progressOutput(t, Terminal{Quiet: true}); got != "" {
		t.Errorf("with -q: %q", got)
	}
	synctest.Test(t, func(t *testing.T) {
		var stderr strings.Builder
		term := Terminal{Err: &stderr, Live: true}
		p := term.Progress("short")
		time.Sleep(progressDelay - time.Millisecond)
		p.End()
		if stderr.Len() > 0 {
			t.Errorf("short work showed %q", stderr.String())
		}
	})
}

func TestProgressLineFitsTheTerminal(t *testing.T) {
	for _, c := range []struct {
		step  string
		width int
		want  string
	}{
		{strings.Repeat("é", 67), 80, "g2g: " + strings.Repeat("é", 67) + " (2.0s)"},
		{strings.Repeat("é", 68), 80, "g2g: " + strings.Repeat("é", 64) + "... (2.0s)"},
		{strings.Repeat("é", 200), 0, "g2g: " + strings.Repeat("é", 200) + " (2.0s)"},
	} {
		if got := progressLine(c.step, "2.0s", c.width); got != c.want {
			t.Errorf("width %d: got %q, want %q", c.width, got, c.want)
		}
	}
}
