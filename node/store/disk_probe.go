package store

import (
	"errors"
	"fmt"
)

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
