package transport

import (
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
)

var (
	kernel32       = windows.NewLazySystemDLL("kernel32.dll")
	queryCounter   = kernel32.NewProc("QueryPerformanceCounter")
	queryFrequency = kernel32.NewProc("QueryPerformanceFrequency")

	ticksPerSecond = sync.OnceValue(func() int64 { return query(queryFrequency) })
)

// query calls one of the functions above, which are documented never to fail.
func query(function *windows.LazyProc) (result int64) {
	_, _, _ = function.Call(uintptr(unsafe.Pointer(&result)))
	return result
}

// readCounter returns the value of the performance counter, whose resolution is below a microsecond.
func readCounter() time.Duration {
	ticks := query(queryCounter)
	frequency := ticksPerSecond()

	// The whole seconds are converted separately, because ticks times a billion overflows after 15 minutes.
	seconds := time.Duration(ticks/frequency) * time.Second
	return seconds + time.Duration(ticks%frequency*int64(time.Second)/frequency)
}
