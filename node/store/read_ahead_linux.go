package store

import (
	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"
)

// readAhead lets the kernel read the neighbors of each page that is not cached, until stop is called. That must happen
// before tx ends, because a commit can move the memory map.
//
// It is for a cursor that visits every sample. bbolt declares its map to be accessed at random, so such a cursor would wait
// for the disk once for each page after a reboot, or whenever the file does not stay in the page cache.
func readAhead(tx *bbolt.Tx) (stop func()) {
	advise := func(advice uintptr) {
		// A failure costs only time.
		_, _, _ = unix.Syscall(unix.SYS_MADVISE, tx.DB().Info().Data, uintptr(tx.Size()), advice) //nolint:gosec // not negative
	}
	advise(unix.MADV_NORMAL)
	return func() { advise(unix.MADV_RANDOM) }
}
