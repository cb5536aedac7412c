package store

import (
	"fmt"
	"io/fs"
	"os"
	"runtime"
)

// Mode bits of a key file: only its owner may have any.
const (
	groupBits = 0o070
	otherBits = 0o007
)

// closeKeys takes the key files back from their group, where this process may. Kubernetes gives a volume's files to a group each
// time it mounts them (fsGroup).
func (d *Dir) closeKeys() error {
	for _, name := range []string{IdentityFile, FounderFile} {
		info, err := d.root.Stat(name)
		if err != nil || !info.Mode().IsRegular() || runtime.GOOS == "windows" || info.Mode().Perm()&groupBits == 0 {
			continue // what is wrong with a key is said where it is read
		}
		if err := d.step("close %s to its group", name); err != nil {
			return err
		}
		was := info.Mode().Perm()
		if err := d.root.Chmod(name, was&^groupBits); err == nil {
			info, err = d.root.Stat(name)
			if err == nil && info.Mode().Perm()&groupBits == 0 {
				d.notes = append(d.notes, fmt.Sprintf("removed group access from %s: changed permissions from %04o to %04o",
					name, was, info.Mode().Perm()))
				continue
			}
		}
		d.notes = append(d.notes, fmt.Sprintf("cannot remove group access from %s: permissions remain %04o", name, was))
	}
	return nil
}

// Notes says what Open has found about the files that a person may want to know.
func (d *Dir) Notes() []string { return d.notes }

// checkMode refuses a key file that others can get at. Its group may where that is one of this process's own.
func checkMode(info fs.FileInfo, path string) error {
	perm := info.Mode().Perm()
	if runtime.GOOS == "windows" || perm&(groupBits|otherBits) == 0 || perm&otherBits == 0 && ofOwnGroup(info) {
		return nil
	}
	return fmt.Errorf("permissions %04o allow access by other users; run chmod 600 %s", perm, path)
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
