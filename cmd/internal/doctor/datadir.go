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
	"github.com/g2g-net/g2g/cmd/internal/local"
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
		d.problem("folder", fmt.Sprintf("create a network with g2g init%s, or join one with g2g join%[1]s", d.a.AtDir(d.dir)),
			"data directory %s does not exist", d.dir)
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
	switch {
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

// files checks the node's keys and state file.
func (d *doctor) files() {
	state, _ := d.private(store.StateFile)
	switch there := d.key(store.IdentityFile); {
	case !there && state:
		d.problem("identity", "restore the key from a backup, or start over with a new data directory",
			"%s is missing, and the existing %s cannot be used without it", store.IdentityFile, store.StateFile)
	case !there:
		d.warn("identity", fmt.Sprintf("create a network with g2g init%s, or join one with g2g join%[1]s", d.a.AtDir(d.dir)),
			"%s does not exist yet: the data directory is not initialized", store.IdentityFile)
	}
	if d.key(store.FounderFile) {
		d.warn("founder", "move the founder key to secure storage off this machine; the node does not need it",
			"%s is in the data directory: anyone who obtains it can admit or evict any node", store.FounderFile)
	}
}

// key checks a key file, and reports whether it exists.
func (d *doctor) key(name string) bool {
	check := map[string]string{store.IdentityFile: "identity", store.FounderFile: "founder"}[name]
	there, fine := d.private(name)
	d.locked = d.locked || !fine && name == store.IdentityFile
	if !there || !fine {
		return there
	}
	id, err := local.KeyID(filepath.Join(d.dir, name))
	switch {
	case err != nil:
		d.locked = d.locked || name == store.IdentityFile
		d.problem(check, "restore the key from a backup", "%v", err)
	case name == store.IdentityFile:
		d.ok(check, "%s", id)
	}
	return true
}

// private checks a file's owner and mode. It reports whether the file exists, and whether a node
// would accept it.
func (d *doctor) private(name string) (there, fine bool) {
	path := filepath.Join(d.dir, name)
	info, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, true
	case err != nil:
		d.problem("files", "run this command as the same user as the node", "%v", err)
		return true, false
	}
	if owner, user, ok := d.foreignOwner(info); ok {
		d.problem("files", fmt.Sprintf("chown %d %s", owner, cli.ShellWord(path)),
			"%s is owned by user %d, so the node cannot use it when running as the directory's owner, user %d",
			name, user, owner)
		return true, false
	}
	if mode := info.Mode().Perm(); modes && info.Mode().IsRegular() && mode&0o077 != 0 {
		d.exposed("files", "chmod 600 "+cli.ShellWord(path), name, mode, mode&0o007, "access it")
		return true, mode&0o007 == 0
	}
	return true, true
}

// foreignOwner reports whether a file in a private data directory has a different owner than the
// directory. Running a command as root leaves such files.
func (d *doctor) foreignOwner(file fs.FileInfo) (owner, user uint32, ok bool) {
	dirInfo, err := os.Stat(d.dir)
	if err != nil || dirInfo.Mode().Perm()&0o077 != 0 {
		return 0, 0, false
	}
	owner, known := ownerOf(dirInfo)
	user, _ = ownerOf(file)
	return owner, user, known && owner != user && owner != 0
}

// config loads the configuration as a starting node would, and reports whether it is valid.
func (d *doctor) config() (config.Loaded, bool) {
	path := filepath.Join(d.dir, config.FileName)
	info, err := os.Stat(path)
	if mode := fileMode(info, err); modes && mode&0o022 != 0 {
		d.exposed("config", "chmod 600 "+cli.ShellWord(path), config.FileName, mode, mode&0o002, "modify it")
	}
	loaded, failed := d.a.Load(d.dir, nil)
	switch {
	case failed != nil:
		d.problem("config", "run g2g help config to see the available settings", "%s", failed)
		return loaded, false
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
