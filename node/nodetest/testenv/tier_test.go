package testenv

import (
	"flag"
	"sync"
	"testing"
)

// setFlag changes a flag of go test until the test ends.
func setFlag(t *testing.T, name, value string) {
	f := flag.Lookup(name).Value
	before := f.String()
	t.Cleanup(func() { f.Set(before) })
	f.Set(value)
}

// TESTENV_TIER selects the tier, and -short overrides it. Without the variable, -run or -bench selects the long tier.
// Long skips a test only in the quick tier, and Medium does the same except under the race detector.
func TestTierSelection(t *testing.T) {
	for _, c := range []struct{ variable, run, bench, short, want string }{
		{"", "", "", "false", "quick"},
		{"", "TestX", "", "false", "long"},
		{"", "", "X", "false", "long"},
		{"quick", "TestX", "", "false", "quick"},
		{"long", "", "", "false", "long"},
		{"soak", "TestX", "", "false", "soak"},
		{"soak", "TestX", "", "true", "quick"},
	} {
		t.Setenv(tierVariable, c.variable)
		setFlag(t, "test.run", c.run)
		setFlag(t, "test.bench", c.bench)
		setFlag(t, "test.short", c.short)
		r := &recorder{TB: t}
		// Each check needs its own goroutine, because the recorder ends it with runtime.Goexit.
		var check sync.WaitGroup
		check.Go(func() { Long(r) })
		check.Wait()
		if got, skipped := ByTier("quick", "long", "soak"), r.outcome != ""; got != c.want || skipped != (c.want == "quick") {
			t.Errorf("%+v: the tier is %s, and a long test is skipped: %t", c, got, skipped)
		}

		r = &recorder{TB: t}
		check.Go(func() { Medium(r) })
		check.Wait()
		if skipped, want := r.outcome != "", c.want == "quick" && !Race; skipped != want {
			t.Errorf("%+v: a medium test is skipped: got %t, want %t", c, skipped, want)
		}
	}
}

func TestMisspelledTierIsRefused(t *testing.T) {
	t.Setenv(tierVariable, "lnog")
	setFlag(t, "test.short", "false")
	defer func() {
		if recover() == nil {
			t.Error("a misspelled tier was accepted")
		}
	}()
	ByTier(0, 1, 2)
}
