//go:build unix

package store

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// When root restores into a user's directory, everything that it creates belongs to that user, both in a first restore
// and in one that replaces it.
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
			t.Errorf("%s belongs to %d:%d, want %d:%d", name, stat.Uid, stat.Gid, uid, gid)
		}
	}
}

// A restore into a directory with unrelated files warns instead of making the directory private.
func TestRestoreKeepsTheModeOfASharedDirectory(t *testing.T) {
	path := t.TempDir()
	testutil.NoError(t, errors.Join(os.Chmod(path, 0o755), os.WriteFile(filepath.Join(path, "notes"), nil, 0o644)))
	r := testutil.Must(restoreTo(path, backupOf(t, populatedDir(t), BackupOptions{}), keepExisting))
	if mode := testutil.Must(os.Stat(path)).Mode().Perm(); mode != 0o755 || len(r.Warnings) != 1 {
		t.Errorf("the directory has mode %04o with the warnings %q, want 0755 and one warning", mode, r.Warnings)
	}
}

// Root follows a symbolic link only if the link belongs to root or to the owner of its final target.
func TestRootFollowsOnlyTrustedLinks(t *testing.T) {
	testenv.NeedRoot(t, "to change the owner of files")
	const user = 4321
	d := backupSource(t, 1)
	link, target := filepath.Join(d.Path(), ConfigFile), filepath.Join(t.TempDir(), "target")
	// g2g.toml is a link to middle, which is a link to target.
	middle := target + ".link"
	testutil.NoError(t, errors.Join(
		os.WriteFile(target, nil, 0o600), os.Symlink("target", middle), os.Remove(link), os.Symlink(middle, link)))
	for _, c := range []struct {
		link, middle, target int // owners
		want                 error
	}{
		{0, 0, 0, nil}, {0, 0, user, nil}, {user, user, user, nil},
		{user, 0, 0, errUntrustedLink}, {0, user, 0, errUntrustedLink}, {user, 0, user + 1, errUntrustedLink},
	} {
		testutil.NoError(t, errors.Join(os.Lchown(link, c.link, 0), os.Lchown(middle, c.middle, 0), os.Lchown(target, c.target, 0)))
		if err := d.Backup(t.Context(), io.Discard, now, BackupOptions{}); !errors.Is(err, c.want) {
			t.Errorf("owners %+v: Backup = %v, want %v", c, err, c.want)
		}
	}

	// A user's links to root's founder key and to root's directory are refused too.
	dir, key := t.TempDir(), filepath.Join(d.Path(), FounderFile)
	keyLink, dirLink := filepath.Join(dir, FounderFile), filepath.Join(dir, "data")
	testutil.NoError(t, errors.Join(os.Symlink(key, keyLink), os.Lchown(keyLink, user, 0),
		os.Symlink(t.TempDir(), dirLink), os.Lchown(dirLink, user, 0)))
	if _, err := ReadFounderKey(dir); !errors.Is(err, errUntrustedLink) {
		t.Errorf("linked founder key: got %v, want errUntrustedLink", err)
	}
	if _, err := restoreTo(dirLink, nil, replaceExisting); !errors.Is(err, errUntrustedLink) {
		t.Errorf("linked data directory: got %v, want errUntrustedLink", err)
	}
}
