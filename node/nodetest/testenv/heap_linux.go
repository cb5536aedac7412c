package testenv

import (
	"runtime"
	"syscall"
)

// useHugePages marks the first part of the heap for transparent huge pages, which many systems use
// only on request. Networks of hundreds of nodes otherwise spend much of their time on TLB misses.
// The slice is never touched, so it takes no memory, and the heap reuses its addresses.
func useHugePages() {
	if Race {
		return // the detector would allocate shadow memory for the slice
	}
	_ = syscall.Madvise(make([]byte, 1536<<20), syscall.MADV_HUGEPAGE) // only a hint
	runtime.GC()
}
