package doctor

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// dataDir checks the data directory itself, and reports whether it can be read.
func (d *doctor) dataDir() bool {
	info, err := os.Stat(d.dir)
	if err == nil && info.IsDir() {
		_, err = os.ReadDir(d.dir)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		hint := fmt.Sprintf("create a network with g2g init%s, or join one with g2g join%[1]s", d.a.AtDir(d.dir))
		d.problem("folder", cli.OrService(d.dir, hint), "data directory %s does not exist", d.dir)
		return false
	case err != nil:
		d.problem("folder",
			"run this command as the same user as the node: runuser -u USER -- g2g doctor"+d.a.AtDir(d.dir), "%v", err)
		return false
	case !info.IsDir():
		d.problem("folder", "select a different data directory with --dir DIR", "%s is not a directory", d.dir)
		return false
	}
	if mode := info.Mode().Perm(); modes && mode&0o077 != 0 {
		d.exposed("folder", "chmod 700 "+cli.ShellWord(d.dir), d.dir, mode, mode&0o007, "access it")
		return true
	}
	d.ok("folder", "%s", d.dir)
	return true
}

// disk reports whether a node could save its state, given the result of tryWrite.
func (d *doctor) disk(err error) {
	switch warning := store.SyncWarning(d.dir); {
	case err == nil && warning != "":
		what, hint, _ := strings.Cut(warning, "; ")
		d.warn("disk", hint, "%s", what)
	case err == nil:
		d.ok("disk", "the data directory is writable")
	case errors.Is(err, fs.ErrPermission):
		d.problem("disk", "run this command as the same user as the node",
			"the current user cannot write to the data directory: %v", err)
	default:
		d.problem("disk",
			"free up disk space for "+cli.ShellWord(d.dir)+" or remount it read-write; a running node recovers automatically",
			"disk writes fail, so the node cannot issue tokens, admit nodes or revoke access: %v", err)
	}
}

// tryWrite writes a file that is larger than a node's usual save, and removes it. If the removal
// fails, the node recognizes the name and removes the file when it next starts.
func tryWrite(dir string) error {
	path := filepath.Join(dir, "doctor."+rand.Text()+".new")
	err := os.WriteFile(path, make([]byte, 64<<10), 0o600)
	if removed := os.Remove(path); err == nil {
		err = removed
	}
	return err
}

// exposed reports a file or directory that users other than its owner can access. Access by only
// its group is a warning, because it may be intended.
func (d *doctor) exposed(check, hint, name string, mode, others fs.FileMode, use string) {
	if others != 0 {
		d.problem(check, hint, "%s has mode %04o: other users can %s", name, mode, use)
		return
	}
	d.warn(check, hint, "%s has mode %04o: users in its group can %s", name, mode, use)
}

// modes is false on Windows, where file modes do not control access.
const modes = runtime.GOOS != "windows"

// config loads the configuration as a starting node would, and reports whether it is valid.
func (d *doctor) config() (config.Loaded, bool) {
	path := filepath.Join(d.dir, config.FileName)
	info, err := os.Stat(path)
	if mode := fileMode(info, err); modes && mode&0o022 != 0 {
		d.exposed("config", "chmod 600 "+cli.ShellWord(path), config.FileName, mode, mode&0o002, "modify it")
	}
	loaded, failed := d.a.Load(d.dir, nil)
	switch {
	case errors.Is(failed, fs.ErrPermission) && d.reported("files"):
		return loaded, false
	case failed != nil:
		d.problem("config", cli.Explain(failed).Hint, "%s", failed)
		return loaded, false
	}
	switch loss, lost := cli.FindConfigLoss(d.dir, loaded); {
	case lost:
		d.warn("config", loss.Remedy, "%s", loss.What)
	case errors.Is(err, fs.ErrNotExist):
		d.ok("config", "%s does not exist, so the default settings apply", config.FileName)
	default:
		d.ok("config", "%s is valid", path)
	}
	return loaded, true
}

func fileMode(info fs.FileInfo, err error) fs.FileMode {
	if err != nil {
		return 0
	}
	return info.Mode().Perm()
}

// firstDay precedes the first build of g2g, so a clock that shows an earlier date is wrong.
var firstDay = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

const clockHint = "synchronize the system clock with an NTP client such as chrony or systemd-timesyncd"

// clock checks that the system time is plausible and that no file is dated in the future.
func (d *doctor) clock() {
	if d.now.Before(firstDay) {
		d.problem("clock", clockHint, "the system clock is set to a date in the past: %s", d.now.UTC().Format(time.RFC3339))
		return
	}
	for _, name := range []string{store.IdentityFile, config.FileName, store.StateFile} {
		info, err := os.Stat(filepath.Join(d.dir, name))
		if err == nil && info.ModTime().Sub(d.now) > pki.Tolerance {
			d.problem("clock", clockHint,
				"%s has a modification time %s in the future: the system clock has moved backward",
				name, cli.Span(info.ModTime().Sub(d.now)))
			return
		}
	}
	d.ok("clock", "%s", d.now.UTC().Format(time.RFC3339))
}
