package store

import (
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
)

const temporarySuffix = ".new"

// WriteFileAtomic creates a file with mode 0600, and has write fill it. The file appears at path only
// once it is complete and on disk. Unless replace is set, an existing file is left alone and the
// error is fs.ErrExist.
func WriteFileAtomic(path string, replace bool, write func(*os.File) error) error {
	root, err := openDirectory(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer root.Close()
	d := &Dir{path: root.Name(), root: root, ordinary: true}
	return d.writeAtomic(filepath.Base(path), replace, write)
}

// WriteDataFile is like [WriteFileAtomic] for a file in the data directory at path, which need not
// be locked. The file belongs to the user that runs the node.
func WriteDataFile(path, name string, replace bool, data []byte) error {
	root, err := os.OpenRoot(path)
	if err != nil {
		return err
	}
	defer root.Close()
	return newDir(path, root).writeAtomic(name, replace, contents(data))
}

// WritePrivateFile is like [WriteFileAtomic], but also restricts the file to its owner on Windows.
func WritePrivateFile(path string, replace bool, write func(*os.File) error) error {
	return WriteFileAtomic(path, replace, private(write))
}

// contents returns a function that writes data to a file, for use with writeAtomic.
func contents(data []byte) func(*os.File) error {
	return func(f *os.File) error {
		_, err := f.Write(data)
		return err
	}
}

// writeAtomic writes and syncs a temporary file, and then renames it. Unless replace is set, it
// fails with fs.ErrExist if the name is taken.
func (d *Dir) writeAtomic(name string, replace bool, write func(*os.File) error) error {
	temporary := temporaryName(name)
	err := d.writeTemporary(temporary, write)
	if err == nil {
		err = d.moveIntoPlace(temporary, name, replace)
	}
	if err != nil {
		_ = d.root.Remove(temporary)
		return err
	}
	return d.syncDir(name)
}

func (d *Dir) writeTemporary(temporary string, write func(*os.File) error) error {
	if err := d.step("make %s", stem(temporary)); err != nil {
		return err
	}
	f, err := d.create(temporary)
	if err != nil {
		return err
	}
	err = write(f)
	if err == nil {
		err = d.step("sync %s", stem(temporary))
	}
	if err == nil {
		err = syncFile(f)
	}
	return errors.Join(err, f.Close())
}

// moveIntoPlace gives a temporary file its final name. Unless replace is set, it uses a hard link,
// which never overwrites. On a file system without links, the directory's lock keeps others from
// taking the name between the check and the rename.
func (d *Dir) moveIntoPlace(temporary, name string, replace bool) error {
	if err := d.step("name %s", name); err != nil {
		return err
	}
	if replace {
		return d.rename(temporary, name)
	}
	err := d.root.Link(temporary, name)
	if err == nil {
		if err := d.step("unlink %s", name); err != nil {
			return err
		}
		return d.remove(temporary)
	}
	// The link failed. If the name is free, assume a file system without links and rename instead.
	if _, statErr := d.root.Lstat(name); !errors.Is(statErr, fs.ErrNotExist) {
		return err
	}
	return d.rename(temporary, name)
}

// linkOrCopy gives a file a second name, or copies it on a file system without links. It fails with fs.ErrExist if
// that name is taken.
func (d *Dir) linkOrCopy(name, second string) error {
	if d.step("link %s", name) == nil && d.root.Link(name, second) == nil {
		return nil
	}

	source, err := d.root.Open(name)
	if err != nil {
		return err
	}
	defer source.Close()
	return d.writeAtomic(second, false, func(f *os.File) error {
		_, err := io.Copy(f, source)
		return err
	})
}

// syncDir makes changes to the directory's entries durable, unless the file system cannot do that. The name of the
// changed entry only labels the step for InjectFaults.
func (d *Dir) syncDir(name string) error {
	if err := d.step("sync folder after %s", name); err != nil {
		return err
	}
	if err := syncDirectory(d.root.Open, "."); !isUnsupported(err) {
		return err
	}
	return nil
}

// syncDirectory syncs a directory. Windows neither offers nor needs that.
func syncDirectory(open func(string) (*os.File, error), name string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	f, err := open(name)
	if err != nil {
		return err
	}
	return errors.Join(syncFile(f), f.Close())
}

// isUnsupported reports whether err means that a file system does not offer an operation.
func isUnsupported(err error) bool {
	return errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported)
}

// SyncWarning returns a warning if the file system at path cannot sync a directory, as some network
// shares cannot, and otherwise "".
func SyncWarning(path string) string {
	if !isUnsupported(syncDirectory(os.Open, path)) {
		return ""
	}
	return "the file system of " + path + " cannot sync a directory, so a power failure can undo recent changes, " +
		"such as an eviction; prefer a local disk"
}

// sweep removes the temporary files that killed processes left behind, including keys that were never used. The
// directory is locked, so no other process needs them. A process that is losing the race to create state.db tolerates
// the loss of its temporary file.
func (d *Dir) sweep() error {
	entries, err := fs.ReadDir(d.root.FS(), ".")
	if err != nil {
		return err
	}
	for _, e := range entries {
		if !isTemporary(e.Name()) {
			continue
		}
		if err := d.step("sweep %s", stem(e.Name())); err != nil {
			return err
		}
		_ = d.root.RemoveAll(e.Name()) // a leftover does no harm
	}
	return nil
}

// temporaryName returns a new name for a temporary file that is to become the named file.
func temporaryName(name string) string { return name + "." + rand.Text() + temporarySuffix }

// isTemporary reports whether name has the form of this package's temporary files.
func isTemporary(name string) bool {
	withoutSuffix, hasSuffix := strings.CutSuffix(name, temporarySuffix)
	final, random, _ := strings.CutLast(withoutSuffix, ".")
	// The part after the last dot must look like a result of rand.Text, which uses the base32 alphabet.
	return hasSuffix && final != "" && len(random) == len(rand.Text()) && strings.Trim(random, "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567") == ""
}

// stem returns the final name of a temporary file.
func stem(temporary string) string {
	final, _, _ := strings.CutLast(strings.TrimSuffix(temporary, temporarySuffix), ".")
	return final
}
