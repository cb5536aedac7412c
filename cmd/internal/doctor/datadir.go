package doctor

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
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
	if mode := info.Mode().Perm(); hasFileModes && mode&0o077 != 0 {
		d.reportExposed("folder", "chmod 700 "+cli.ShellWord(d.dir), d.dir, mode, mode&0o007, "access it")
		return true
	}
	d.ok("folder", "%s", d.dir)
	return true
}

// disk reports whether a node could save its state, given the result of tryWrite.
func (d *doctor) disk(writeErr error) {
	switch warning := store.SyncWarning(d.dir); {
	case writeErr == nil && warning != "":
		d.warn("disk", "stop the node and move its data directory", "%s", warning)
	case writeErr == nil:
		d.ok("disk", "the data directory is writable")
	case errors.Is(writeErr, fs.ErrPermission):
		d.problem("disk", "run this command as the same user as the node",
			"the current user cannot write to the data directory: %v", writeErr)
	default:
		d.problem("disk",
			"free up disk space for "+cli.ShellWord(d.dir)+" or remount it read-write; a running node recovers automatically",
			"disk writes fail, so the node cannot issue tokens, admit nodes or revoke access: %v", writeErr)
	}
}

// tryWrite writes a file that is larger than a node's usual save, and removes it. If the removal
// fails, the node recognizes the name and removes the file when it next starts.
func tryWrite(dir string) error {
	path := filepath.Join(dir, "doctor."+rand.Text()+".new")
	err := os.WriteFile(path, make([]byte, 64<<10), 0o600)
	if removeErr := os.Remove(path); err == nil {
		err = removeErr
	}
	return err
}

// reportExposed reports a file or directory that users other than its owner can access. worldBits are the
// offending bits of mode for all users, and action says what those users can do. If worldBits is 0, only the group
// has access, which is a warning because it may be intended.
func (d *doctor) reportExposed(check, hint, name string, mode, worldBits fs.FileMode, action string) {
	if worldBits != 0 {
		d.problem(check, hint, "%s has mode %04o: other users can %s", name, mode, action)
		return
	}
	d.warn(check, hint, "%s has mode %04o: users in its group can %s", name, mode, action)
}

// hasFileModes is false on Windows, where file modes do not control access.
const hasFileModes = runtime.GOOS != "windows"

// config loads the configuration as a starting node would, and reports whether it is valid.
func (d *doctor) config() (config.Loaded, bool) {
	path := filepath.Join(d.dir, config.FileName)
	info, statErr := os.Stat(path)
	if mode := fileMode(info, statErr); hasFileModes && mode&0o022 != 0 {
		d.reportExposed("config", "chmod 600 "+cli.ShellWord(path), config.FileName, mode, mode&0o002, "modify it")
	}
	loaded, loadErr := d.a.Load(d.dir, nil)
	switch {
	case errors.Is(loadErr, fs.ErrPermission) && d.reported("files"): // the file checks have reported the cause
		return loaded, false
	case loadErr != nil:
		d.problem("config", cli.Explain(loadErr).Hint, "%s", loadErr)
		return loaded, false
	}
	switch loss, lost := cli.FindConfigLoss(d.dir, loaded); {
	case lost:
		d.warn("config", loss.Remedy, "%s", loss.What)
	case errors.Is(statErr, fs.ErrNotExist):
		d.ok("config", "%s does not exist, so the default settings apply", config.FileName)
	default:
		d.ok("config", "%s is valid", path)
	}
	return loaded, true
}

// fileMode returns the permission bits from the result of os.Stat, or 0 if that failed.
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
				name, health.Span(info.ModTime().Sub(d.now)))
			return
		}
	}
	d.ok("clock", "%s", d.now.UTC().Format(time.RFC3339))
}
