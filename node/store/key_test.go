package store

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// An identity key is created once and read back. A key file that others can access, or that holds no valid key, is an
// error and is not replaced.
func TestKeyFiles(t *testing.T) {
	d := openDir(t, t.TempDir())
	identity := testutil.Must(d.EnsureIdentity(rand.Reader))
	if again := testutil.Must(d.EnsureIdentity(rand.Reader)); again.ID() != identity.ID() {
		t.Error("the second EnsureIdentity created a new identity")
	}
	path := filepath.Join(d.Path(), IdentityFile)
	if read := testutil.Must(ReadKey(path)); read.ID() != identity.ID() {
		t.Error("ReadKey returned a different identity")
	}
	if runtime.GOOS != "windows" {
		for _, mode := range []fs.FileMode{0o604, 0o666, 0o601} {
			testutil.NoError(t, os.Chmod(path, mode))
			_, err := d.Identity()
			expectError(t, err, fmt.Sprintf("read key identity.key: permissions %04o allow access by other users; run chmod 600 %s", mode, path))
			_, err = d.EnsureIdentity(rand.Reader)
			expectError(t, err, fmt.Sprintf("read key identity.key: permissions %04o allow access by other users; run chmod 600 %s", mode, path))
			_, err = ReadKey(path)
			expectError(t, err, fmt.Sprintf("read key %s: permissions %04o allow access by other users; run chmod 600 %s", path, mode, path))
		}
		// A read-only key is accepted.
		testutil.NoError(t, os.Chmod(path, 0o400))
		testutil.Must(d.Identity())
		testutil.NoError(t, os.Chmod(path, 0o600))
	}
	for text, want := range map[string]string{
		"":                           "read key identity.key: parse identity: no PEM block of type PRIVATE KEY",
		"secret":                     "read key identity.key: parse identity: no PEM block of type PRIVATE KEY",
		strings.Repeat("x", 4<<10+1): "read key identity.key: file is too large (maximum 4096 bytes)",
	} {
		testutil.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		_, err := d.EnsureIdentity(rand.Reader)
		expectError(t, err, want)
	}
	testutil.NoError(t, os.Remove(path))
	testutil.NoError(t, os.Mkdir(path, 0o700))
	_, err := d.Identity()
	expectError(t, err, "read key identity.key: not a regular file")
}

// Kubernetes gives a group access to all files when it remounts a volume. Open removes that access from the keys.
func TestGroupAccessToKeysIsRemoved(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("files have no group")
	}
	d := foundedDir(t)
	testutil.NoError(t, d.Close())
	for _, name := range []string{IdentityFile, FounderFile} {
		testutil.NoError(t, os.Chmod(filepath.Join(d.Path(), name), 0o660))
	}
	d = openDir(t, d.Path())
	testutil.Must(d.Identity())
	testutil.Must(d.Founder())
	for i, name := range []string{IdentityFile, FounderFile} {
		if mode := testutil.Must(os.Stat(filepath.Join(d.Path(), name))).Mode().Perm(); mode != 0o600 {
			t.Errorf("%s has mode %04o, want 0600", name, mode)
		}
		if want := "removed group access from " + name + ": changed permissions from 0660 to 0600"; d.Notes()[i] != want {
			t.Errorf("got note %q, want %q", d.Notes()[i], want)
		}
	}
	// Where the mode cannot be changed, group access is allowed only for a group that this process belongs to.
	path := filepath.Join(d.Path(), IdentityFile)
	testutil.NoError(t, os.Chmod(path, 0o640))
	testutil.Must(ReadKey(path))
	testenv.NeedRoot(t, "assign a file to another group")
	if err := os.Chown(path, -1, 54321); err != nil { // root may lack CAP_CHOWN in a container
		testenv.Missing(t, "cannot assign a file to another group: %v", err)
	}
	testutil.NoError(t, os.Chmod(path, 0o640))
	_, err := ReadKey(path)
	expectError(t, err, fmt.Sprintf("read key %s: permissions 0640 allow access by other users; run chmod 600 %s", path, path))
}

// The key is a symbolic link into a volume that is not mounted. It must not be replaced with a new identity.
func TestKeyVolumeNotMounted(t *testing.T) {
	d := openDir(t, t.TempDir())
	if err := os.Symlink("volume/identity.key", filepath.Join(d.Path(), IdentityFile)); err != nil {
		testenv.Missing(t, "cannot create a symbolic link: %v", err)
	}
	if _, err := d.EnsureIdentity(rand.Reader); !errors.Is(err, fs.ErrExist) {
		t.Errorf("EnsureIdentity: got %v, want fs.ErrExist", err)
	}
}

// A member whose identity.key is missing gets an error instead of a new identity.
func TestLostIdentityIsNotReplaced(t *testing.T) {
	d := foundedDir(t)
	testutil.NoError(t, os.Remove(filepath.Join(d.Path(), IdentityFile)))
	_, err := d.EnsureIdentity(rand.Reader)
	expectError(t, err, "identity.key is missing, but state.db belongs to an existing node; restore the key from a backup or use a new data directory")
	if _, _, ok, err := d.Membership(); ok || !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Membership: got ok = %v, %v; want false and fs.ErrNotExist", ok, err)
	}
}

// Membership fails if identity.key holds another key than the one that the admission chain admits.
func TestForeignIdentity(t *testing.T) {
	d := foundedDir(t)
	old := testutil.Must(d.Identity())
	other := testutil.RandomIdentity()
	testutil.NoError(t, os.WriteFile(filepath.Join(d.Path(), IdentityFile), testutil.Must(other.MarshalPEM()), 0o600))
	_, _, ok, err := d.Membership()
	expectError(t, err, fmt.Sprintf("read membership: identity.key belongs to node %s, but the admission chain in state.db belongs to node %s", other.ID(), old.ID()))
	if ok {
		t.Error("Membership returned ok = true with an error")
	}
}

// An unreadable founder key is an error, and is not treated as a missing one.
func TestUnreadableFounderKey(t *testing.T) {
	d := openDir(t, t.TempDir())
	path := filepath.Join(d.Path(), FounderFile)
	// A directory in place of the key makes it unreadable, first for Init and then for Archive.
	testutil.NoError(t, os.Mkdir(path, 0o700))
	expectError(t, d.Init(rand.Reader, nil, newFounding), "create network: read key founder.key: not a regular file")
	testutil.NoError(t, os.Remove(path))
	testutil.NoError(t, d.Init(rand.Reader, nil, newFounding))
	testutil.NoError(t, os.Remove(path))
	testutil.NoError(t, os.Mkdir(path, 0o700))
	before := describeState(d)
	if _, err := d.Archive(now); err == nil {
		t.Error("Archive succeeded although it could not read the founder key")
	}
	if describeState(d) != before {
		t.Error("the failed Archive changed the state")
	}
}
