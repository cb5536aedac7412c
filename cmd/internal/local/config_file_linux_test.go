package local

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

const serviceUser = 4321

// writeConfig replaces g2g.toml in dir as a command does.
func writeConfig(t *testing.T, dir, text string) error {
	t.Helper()
	f, err := OpenConfig(t.Context(), dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Write([]byte(text))
}

// Root follows a symbolic link at g2g.toml only while the link belongs to root. Otherwise another user could have root
// overwrite any file.
func TestRootEditsOnlyThroughItsOwnLink(t *testing.T) {
	testenv.NeedRoot(t, "to change the owner of files")
	dir, target := t.TempDir(), filepath.Join(t.TempDir(), "target")
	link := filepath.Join(dir, config.FileName)
	// The first write goes through root's own link. Then the link is given to another user.
	if err := errors.Join(os.WriteFile(target, nil, 0o600), os.Symlink(target, link), writeConfig(t, dir, "first"),
		os.Lchown(link, serviceUser, 0)); err != nil {
		t.Fatal(err)
	}
	if err := writeConfig(t, dir, "second"); err == nil || !strings.Contains(err.Error(), "refusing to follow") {
		t.Errorf("writing through another user's link: got %v, want a refusal", err)
	}
	if got, err := os.ReadFile(target); string(got) != "first" {
		t.Errorf("the target contains %q (%v), want first", got, err)
	}
}

// A user can create and edit g2g.toml in a directory that belongs to root, but cannot replace another user's file, even
// a writable one, because that would change its owner.
func TestWriteNeverChangesTheOwner(t *testing.T) {
	testenv.NeedRoot(t, "to act as another user")
	dir := t.TempDir()
	path := filepath.Join(dir, config.FileName)
	if err := errors.Join(os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(dir, 0o777)); err != nil {
		t.Fatal(err)
	}
	writeAsUser := func() error {
		if err := syscall.Seteuid(serviceUser); err != nil {
			t.Fatal(err)
		}
		return errors.Join(writeConfig(t, dir, "text"), syscall.Seteuid(0))
	}
	// Create the file, edit it, and then give it to a different user.
	if err := errors.Join(writeAsUser(), writeAsUser(), os.Chown(path, serviceUser+1, 0), os.Chmod(path, 0o666)); err != nil {
		t.Fatalf("creating and editing a file in root's directory: %v", err)
	}
	if err := writeAsUser(); !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), "cannot set the owner") {
		t.Errorf("editing another user's file: got %v, want a permission error about the owner", err)
	}
}
