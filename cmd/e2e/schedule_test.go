package e2e

import (
	"flag"
	"runtime"
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// slots limits how many tests run at once. Most of them wait, so the limit is above the default of
// go test. Tests that generate load or depend on timing do not call parallel, and run alone first.
var slots = make(semaphore, slotCount())

func slotCount() int {
	if testenv.Race {
		return runtime.GOMAXPROCS(0)
	}
	return max(4, runtime.GOMAXPROCS(0))
}

// liftParallelLimit leaves the limit to slots, unless the command line sets -parallel.
func liftParallelLimit() error {
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "test.parallel" })
	if given {
		return nil
	}
	return flag.Set("test.parallel", "1000")
}

// parallel is t.Parallel for this package. It blocks until a slot is free.
func parallel(t *testing.T) {
	t.Parallel()
	slots.hold(t)
}

// A semaphore limits how many tests run at once.
type semaphore chan struct{}

// hold blocks until a slot is free, and holds it until the test has stopped its processes.
func (s semaphore) hold(t testing.TB) {
	s <- struct{}{}
	t.Cleanup(func() { <-s })
}
