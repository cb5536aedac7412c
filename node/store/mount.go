package store

import (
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
	for line := range strings.Lines(string(mounts)) {
		if fields := strings.Fields(line); err == nil && len(fields) > 4 && fields[4] == escaped {
			return true
		}
	}
	return false
}
