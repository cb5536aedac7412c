package testenv

import (
	"io/fs"
	"path/filepath"
	"testing"
)

// DependOn makes the package's cached test result depend on every file at or below the paths. A test
// needs it for files that only a child process reads, such as the sources of a program that it builds.
func DependOn(t testing.TB, paths ...string) {
	t.Helper()
	for _, path := range paths {
		// The cache records the size and modification time of each entry in a directory that a test opens.
		if err := filepath.WalkDir(path, func(_ string, _ fs.DirEntry, err error) error { return err }); err != nil {
			t.Fatal(err)
		}
	}
}
