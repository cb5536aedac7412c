package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// IsMounted reports whether the file at path is a mount point, which cannot be renamed or replaced. It
// does not follow a link at path, and reports false on systems other than Linux.
func IsMounted(path string) bool {
	dir, err := filepath.EvalSymlinks(filepath.Dir(path))
	mounts, _ := os.ReadFile("/proc/self/mountinfo")
	escaped := strings.ReplaceAll(filepath.Join(dir, filepath.Base(path)), " ", `\040`)
	// The fifth field of each line is a mount point. If the list cannot be read, it is empty.
	for line := range strings.Lines(string(mounts)) {
		if fields := strings.Fields(line); err == nil && len(fields) > 4 && fields[4] == escaped {
			return true
		}
	}
	return false
}

// mountsSuffix ends the name of the directory that takeOver has moved aside.
const mountsSuffix = ".mounts"

// takeOver replaces a data directory that a container runtime has created, as root, only to mount
// g2g.toml in it. The node can neither write to that directory nor remove it, but it can rename it.
// A link then leads to the mounted file, and the runtime follows that link at later starts.
func takeOver(path string) error {
	path = filepath.Clean(path)
	file, aside := filepath.Join(path, ConfigFile), path+mountsSuffix
	info, err := os.Lstat(path)
	entries, _ := os.ReadDir(path)
	// Take over only a directory that root owns, that nobody else can write to, and that holds nothing but the mounted
	// file. A process that runs as root can use the directory as it is.
	if err != nil || info.Mode().Perm()&0o022 != 0 || OwnerOf(info).User != 0 || os.Geteuid() == 0 || len(entries) != 1 || !IsMounted(file) {
		return nil //nolint:nilerr // the caller reports a directory that it cannot use
	}
	err = os.Rename(path, aside)
	for n := 2; errors.Is(err, os.ErrExist); n++ { // only root can remove what an earlier takeover has left
		aside = fmt.Sprint(path, mountsSuffix, n)
		err = os.Rename(path, aside)
	}
	if err != nil {
		return fmt.Errorf("%s belongs to root, because it did not exist when %s was mounted in it: %w; "+
			"create it as user %d first, or mount a volume there", path, ConfigFile, err, os.Geteuid())
	}
	return errors.Join(os.Mkdir(path, 0o700), os.Symlink(filepath.Join("..", filepath.Base(aside), ConfigFile), file), syncDirectory(os.Open, path))
}
