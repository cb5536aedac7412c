package testenv

import (
	"flag"
	"fmt"
	"os"
	"testing"
)

// tierVariable selects the tier of tests. See docs/internals/contributing.md.
const tierVariable = "TESTENV_TIER"

// ByTier returns the argument for the current tier, such as a number of nodes or seeds.
//
// TESTENV_TIER names the tier: quick, long or soak. The default is quick, or long if -run or -bench selects
// tests, so that a test that was asked for by name is not skipped. -short always means quick.
//
// Call it only from a test. The test cache does not see what TestMain or an initializer reads.
func ByTier[T any](quick, long, soak T) T {
	switch tier := os.Getenv(tierVariable); {
	case testing.Short(), tier == "quick", tier == "" && !selectedByName():
		return quick
	case tier == "long", tier == "":
		return long
	case tier == "soak":
		return soak
	default:
		panic(fmt.Sprintf("%s=%s is not a tier: use quick, long or soak", tierVariable, tier))
	}
}

// selectedByName reports whether go test was given -run or -bench.
func selectedByName() bool {
	return flag.Lookup("test.run").Value.String() != "" || flag.Lookup("test.bench").Value.String() != ""
}

// Quick reports whether the tests run in the quick tier. See [ByTier].
func Quick() bool { return ByTier(true, false, false) }

// Long skips a slow test in the quick tier. See [ByTier].
func Long(t testing.TB) {
	t.Helper()
	if Quick() {
		t.Skip("not in the quick tier: set " + tierVariable + "=long and omit -short")
	}
}

// Medium is like [Long], but never skips under the race detector. It is for a test of concurrent code
// that is too slow for the quick tier. .ci/run then runs it only once, with the detector.
func Medium(t testing.TB) {
	t.Helper()
	if !Race {
		Long(t)
	}
}
