package store

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// When root writes a file in a data directory, the file goes to the directory's owner or, in a shared volume, to the
// owner of the identity key. A backup stays root's.
func TestRootGivesFilesOnlyToTheNodesUser(t *testing.T) {
	testenv.NeedRoot(t, "to change the owner of files")
	const dirUser, keyUser = 4242, 4343
	for _, c := range []struct {
		name       string
		user, want int // the owner of the directory, and the expected owner of a new data file
		mode       fs.FileMode
	}{
		{"private", dirUser, dirUser, 0o700},
		{"root's", 0, 0, 0o700},
		{"a volume with fsGroup", 0, keyUser, 0o770},
		{"open to all", dirUser, keyUser, 0o777},
	} {
		dir := t.TempDir()
		key := filepath.Join(dir, IdentityFile)
		testutil.NoError(t, os.WriteFile(key, nil, 0o600))
		if err := os.Chown(key, keyUser, keyUser); err != nil {
			testenv.Missing(t, "cannot give files to another user: %v", err)
		}
		testutil.NoError(t, os.Chown(dir, c.user, c.user))
		testutil.NoError(t, os.Chmod(dir, c.mode))
		testutil.NoError(t, WriteDataFile(dir, ConfigFile, false, nil))
		testutil.NoError(t, WritePrivateFile(filepath.Join(dir, "backup"), false, contents(nil)))
		for name, want := range map[string]int{ConfigFile: c.want, "backup": 0} { // a backup holds keys, wherever it is written
			if got := OwnerOf(testutil.Must(os.Stat(filepath.Join(dir, name)))).User; got != want {
				t.Errorf("%s: %s belongs to %d, want %d", c.name, name, got, want)
			}
		}
	}
}
