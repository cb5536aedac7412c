package testenv

import (
	"os"
	"runtime/debug"
)

// TuneHeap trades memory for CPU time: it sets the garbage collector's target to gcPercent, and asks
// for huge pages. Call it from TestMain in a package whose tests allocate heavily. It does nothing if
// GOGC is set.
func TuneHeap(gcPercent int) {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
		useHugePages()
	}
}
