package integration

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// A g2g.toml that cannot be read must not be mistaken for a missing one, to which the defaults would apply. Each case
// breaks the path to the file in another way, and every command that needs the file must fail.
func TestUnreadableConfigurationIsNeverReplacedByDefaults(t *testing.T) {
	const dangling = "symbolic link"
	for name, c := range map[string]struct {
		damage func(dir, file string) error
		want   string
	}{
		"dangling link": {func(_, file string) error { return os.Symlink("gone/g2g.toml", file) }, dangling},
		"link loop":     {func(_, file string) error { return os.Symlink(file, file) }, dangling},
		"directory":     {func(_, file string) error { return os.Mkdir(file, 0o700) }, config.FileName},
		"dangling data directory": {func(dir, _ string) error {
			return errors.Join(os.RemoveAll(dir), os.Symlink("gone", dir))
		}, dangling},
		"dangling parent": {func(dir, _ string) error {
			return errors.Join(os.RemoveAll(filepath.Dir(dir)), os.Symlink(filepath.Dir(dir)+"-gone", filepath.Dir(dir)))
		}, dangling},
	} {
		t.Run(name, func(t *testing.T) {
			dir := memberDir(t, pki.Server, 1)
			if err := c.damage(dir, filepath.Join(dir, config.FileName)); err != nil {
				t.Fatal(err)
			}
			if _, err := config.Load(dir, func(string) string { return "" }, nil); err == nil || errors.Is(err, os.ErrNotExist) {
				t.Fatalf("config.Load returned %v, want an error other than os.ErrNotExist", err)
			}
			for _, args := range [][]string{
				{"serve"}, {"init", "--force", "--yes"}, {"config", "check"}, {"config", "view"}, {"config", "set", "name", "a"},
				{"route", "remove", "a.B"}, {"forward", "add", "a.B", "--allow", "*", "--listen", "127.0.0.1:0"},
			} {
				wantFailure(t, run(t, "", nil, append(args, "--dir", dir)...), c.want)
			}
			wantFailure(t, run(t, "", nil, "doctor", "--dir", dir))
			wantFailure(t, run(t, "", nil, "backup", filepath.Join(t.TempDir(), "backup"), "--dir", dir))
		})
	}
}

// Containers often mount g2g.toml. A command that cannot replace the file for that reason says so.
func TestMountedConfigurationIsExplained(t *testing.T) {
	testenv.NeedRoot(t, "to mount files")
	dir := memberDir(t, pki.Server, 1)
	source := t.TempDir()
	backup := filepath.Join(t.TempDir(), "backup")
	file, mounted := filepath.Join(dir, config.FileName), filepath.Join(source, config.FileName)
	g2g := func(args ...string) call { return run(t, "", nil, append(args, "--dir", dir)...) }
	if err := errors.Join(os.WriteFile(file, nil, 0o600), os.WriteFile(mounted, []byte("name = 'a'\n"), 0o600)); err != nil || g2g("backup", backup).code != 0 {
		t.Fatal("cannot back up the node", err)
	}

	// First case: g2g.toml is a bind mount of a single file.
	if err := syscall.Mount(mounted, file, "", syscall.MS_BIND, ""); err != nil {
		t.Skip("cannot mount:", err)
	}
	defer func() { _ = syscall.Unmount(file, syscall.MNT_DETACH) }()
	for _, args := range [][]string{
		{"config", "set", "name", "b"}, {"route", "add", "a.B", "--allow", "*", "--backend", "127.0.0.1:1"}, {"init", "--force", "--yes"},
	} {
		wantFailure(t, g2g(args...), "mounted as a single file")
	}
	// A restore keeps the file, unless it is invalid.
	clitest.WantContains(t, g2g("restore", backup, "--force").err, "kept the current")
	rewrite := func(contents string) {
		if err := os.WriteFile(mounted, []byte(contents), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	rewrite("[[")
	wantFailure(t, g2g("restore", backup, "--force"), "mounted as a single file")
	rewrite("name = 'a'\n")
	// The refused init --force has not discarded the membership.
	clitest.WantContains(t, g2g("doctor").out, "the node is a member")

	// Second case: g2g.toml is a symbolic link into a read-only mount, as with a Kubernetes ConfigMap.
	err := errors.Join(syscall.Unmount(file, syscall.MNT_DETACH), os.Remove(file), os.Symlink(mounted, file),
		syscall.Mount(source, source, "", syscall.MS_BIND, ""), syscall.Mount("", source, "", syscall.MS_BIND|syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))
	defer func() { _ = syscall.Unmount(source, syscall.MNT_DETACH) }()
	if err != nil {
		t.Fatal(err)
	}
	wantFailure(t, g2g("config", "set", "name", "b"), "read-only file system", "ConfigMap")
}
