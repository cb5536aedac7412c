package store

import (
	"fmt"
	"io/fs"
	"os"
	"runtime"
)

// Permission bits that a key file should not have.
const (
	groupBits = 0o070
	otherBits = 0o007
)

// restrictKeys removes group access from the key files if it can. Kubernetes grants that access
// each time it mounts a volume (fsGroup).
func (d *Dir) restrictKeys() error {
	for _, name := range []string{IdentityFile, FounderFile} {
		info, err := d.root.Stat(name)
		if err != nil || !info.Mode().IsRegular() || runtime.GOOS == "windows" || info.Mode().Perm()&groupBits == 0 {
			continue // problems with a key are reported when it is read
		}
		if err := d.step("close %s to its group", name); err != nil {
			return err
		}
		oldPerm := info.Mode().Perm()
		if err := d.root.Chmod(name, oldPerm&^groupBits); err == nil {
			// A successful Chmod does not prove that the file system changed the mode.
			info, err = d.root.Stat(name)
			if err == nil && info.Mode().Perm()&groupBits == 0 {
				d.notes = append(d.notes, fmt.Sprintf("removed group access from %s: changed permissions from %04o to %04o",
					name, oldPerm, info.Mode().Perm()))
				continue
			}
		}
		d.notes = append(d.notes, fmt.Sprintf("cannot remove group access from %s: permissions remain %04o", name, oldPerm))
	}
	return nil
}

// Notes returns the warnings about the directory's files that Open has for the operator.
func (d *Dir) Notes() []string { return d.notes }

// checkMode rejects a key file that other users can access. Group access is allowed if this process
// is in that group.
func checkMode(info fs.FileInfo, path string) error {
	perm := info.Mode().Perm()
	if runtime.GOOS == "windows" || perm&(groupBits|otherBits) == 0 {
		return nil
	}
	if perm&otherBits == 0 && ofOwnGroup(info) {
		return nil
	}
	return remedied{fmt.Errorf("permissions %04o allow access by other users", perm), "run chmod 600 " + path}
}

// private restricts a new file to its owner before write fills it. Windows ignores the file's mode.
func private(write func(*os.File) error) func(*os.File) error {
	return func(f *os.File) error {
		if err := RestrictAccess(f.Name()); err != nil {
			return err
		}
		return write(f)
	}
}
