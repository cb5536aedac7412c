package store

import (
	"errors"
	"fmt"
	"runtime"
	"syscall"

	"github.com/g2g-net/g2g/node/internal/base"
)

// ErrNoRoom means that the disk is rejecting writes because it is full, over quota, read-only or
// failing. Nothing was changed, and existing data can still be read.
var ErrNoRoom = errors.New("cannot write to disk")

// diskErrnos are the system errors that ErrNoRoom stands for.
var diskErrnos = []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG, syscall.EROFS, syscall.EIO}

func init() {
	if runtime.GOOS == "windows" { // ERROR_DISK_FULL, ERROR_HANDLE_DISK_FULL, ERROR_WRITE_PROTECT
		diskErrnos = append(diskErrnos, 112, 39, 19)
	}
}

// wrapDiskError wraps err in ErrNoRoom if it is one of diskErrnos. It also matches by text, because
// bbolt does not always wrap errors.
func wrapDiskError(err error) error {
	for _, e := range diskErrnos {
		if err != nil && (errors.Is(err, e) || base.EndsWithErrno(err, e)) {
			return fmt.Errorf("%w: %w", ErrNoRoom, err)
		}
	}
	return err
}

// saveError adds the name of the file to the error from saving it. It returns nil if err is nil.
func saveError(name string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("save %s: %w", name, wrapDiskError(err))
}

// probeSize is larger than a node's usual save.
const probeSize = 64 << 10

// Probe writes a temporary file and removes it. It returns an error that matches [ErrNoRoom] if the disk rejects that,
// and nil after any other outcome. It does not sync the file, so it rarely causes any I/O.
func (d *Dir) Probe() error {
	err := wrapDiskError(d.writeProbe())
	if !errors.Is(err, ErrNoRoom) {
		return nil
	}
	return fmt.Errorf("write a test file: %w", err)
}

func (d *Dir) writeProbe() error {
	const name = "probe"
	if err := d.step("make %s", name); err != nil {
		return err
	}

	temporary := temporaryName(name)
	f, err := d.create(temporary)
	if err != nil {
		return err
	}
	defer func() { _ = d.root.Remove(temporary) }() // if that fails, the next start removes it

	_, err = f.Write(make([]byte, probeSize))
	return errors.Join(err, f.Close())
}
