//go:build unix

package store

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/testenv"
)

func TestRootRestoresForTheDirectoryOwner(t *testing.T) {
	testenv.NeedRoot(t, "to change the owner of files")
	const uid, gid = 4321, 4322
	home := t.TempDir()
	testutil.NoError(t, os.Chown(home, uid, gid))
	archive := backupOf(t, backupSource(t, 5), BackupOptions{})
	for _, replace := range []bool{false, true} {
		testutil.Must(restoreTo(filepath.Join(home, "state", "g2g"), archive, replace))
	}
	for name := range treeOf(t, home) {
		if stat := testutil.Must(os.Lstat(filepath.Join(home, name))).Sys().(*syscall.Stat_t); stat.Uid != uid || stat.Gid != gid {
			t.Errorf("%s belongs to %d:%d", name, stat.Uid, stat.Gid)
		}
	}
}

func TestRestoreKeepsTheModeOfASharedDirectory(t *testing.T) {
	path := t.TempDir()
	testutil.NoError(t, errors.Join(os.Chmod(path, 0o755), os.WriteFile(filepath.Join(path, "notes"), nil, 0o644)))
	r := testutil.Must(restoreTo(path, backupOf(t, filled(t), BackupOptions{}), false))
	if mode := testutil.Must(os.Stat(path)).Mode().Perm(); mode != 0o755 || len(r.Warnings) != 1 {
		t.Errorf("the directory has mode %04o, with the warnings %q", mode, r.Warnings)
	}
}
