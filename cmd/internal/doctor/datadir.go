package doctor

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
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

// files checks the node's keys, the owner of each file, and whether records were lost.
func (d *doctor) files() {
	hasState, _ := d.checkPrivate(store.StateFile)
	switch hasKey := d.checkKey(store.IdentityFile); {
	case !hasKey && hasState:
		d.problem("identity", keyRemedy,
			"%s is missing, and the existing %s cannot be used without it", store.IdentityFile, store.StateFile)
	case !hasKey:
		d.warn("identity", fmt.Sprintf("create a network with g2g init%s, or join one with g2g join%[1]s", d.a.AtDir(d.dir)),
			"%s does not exist yet: the data directory is not initialized", store.IdentityFile)
	}

	if d.checkKey(store.FounderFile) {
		d.warn("founder", "move the founder key to secure storage off this machine; the node does not need it",
			"%s is in the data directory: anyone who obtains it can admit or evict any node", store.FounderFile)
	}

	for _, name := range store.Files() {
		if !slices.Contains([]string{store.IdentityFile, store.FounderFile, store.StateFile}, name) {
			d.checkOwner(name)
		}
	}

	for _, name := range store.FindLosses(d.dir).Tables {
		d.problem("files", fmt.Sprintf("a running node fetches the records that its peers have; if this persists, "+
			"stop the node, move %s and its copy out of the data directory, and repeat your evictions and revocations", name),
			"%s is damaged and has no intact copy, so the node may accept evicted members or revoked certificates", name)
	}

	if info, err := os.Lstat(filepath.Join(d.dir, socketFile)); err == nil && info.Mode().Type() != fs.ModeSocket && info.Size() > 0 {
		d.problem("files", "move "+socketFile+" out of the data directory", "%s is not a socket, so the node cannot start", socketFile)
	}
}

const socketFile = "admin.sock"

// keyRemedy is the hint for an identity key that is lost or damaged.
const keyRemedy = "restore a backup with g2g restore --force FILE, or join again with a new data directory"

// stateRemedy is the hint for a state file that is lost or damaged.
const stateRemedy = "restore a backup with g2g restore --force FILE; or move " + store.StateFile +
	" out of the data directory and run g2g join with a new token, which keeps the node's ID"

// stateInPlace checks that a running member could start again.
func (d *doctor) stateInPlace() {
	if _, err := os.Lstat(filepath.Join(d.dir, store.StateFile)); errors.Is(err, fs.ErrNotExist) {
		d.problem("state", "run g2g backup FILE while the node is still running; then stop it and run g2g restore --force FILE",
			"%s was deleted, so the node will lose its membership when it stops", store.StateFile)
	}
}

// lostState reports whether a node without a membership once had one. If so, it records a problem.
func (d *doctor) lostState() bool {
	lost := store.FindLosses(d.dir).WasMember
	if lost {
		d.problem("state", "restore a backup with g2g restore --force FILE; or run g2g join with a new token, which keeps the node's ID",
			"the node has been a member of a network, but %s was lost", store.StateFile)
	}
	return lost
}

// checkKey checks the identity or founder key file, and reports whether it exists. It sets d.keyUnusable if a node
// could not use the identity key.
func (d *doctor) checkKey(name string) bool {
	check := map[string]string{store.IdentityFile: "identity", store.FounderFile: "founder"}[name]
	exists, usable := d.checkPrivate(name)
	if !usable && name == store.IdentityFile {
		d.keyUnusable = true
	}
	if !exists || !usable {
		return exists
	}
	id, err := local.KeyID(filepath.Join(d.dir, name))
	switch {
	case err != nil:
		d.keyUnusable = d.keyUnusable || name == store.IdentityFile
		hint := map[string]string{
			store.IdentityFile: keyRemedy,
			store.FounderFile:  "move " + name + " out of the data directory, and use the copy that you keep elsewhere",
		}[name]
		d.problem(check, hint, "%v", err)
	case name == store.IdentityFile:
		d.ok(check, "%s", id)
	}
	return true
}

// checkPrivate checks a file's owner and mode. It reports whether the file exists, and whether a node
// would accept it.
func (d *doctor) checkPrivate(name string) (exists, usable bool) {
	path := filepath.Join(d.dir, name)
	info, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, true // a missing file is no reason to refuse to start
	case err != nil:
		d.problem("files", "run this command as the same user as the node", "%v", err)
		return true, false
	}
	if !d.checkOwner(name) {
		return true, false
	}
	if mode := info.Mode().Perm(); hasFileModes && info.Mode().IsRegular() && mode&0o077 != 0 {
		d.reportExposed("files", "chmod 600 "+cli.ShellWord(path), name, mode, mode&0o007, "access it")
		return true, mode&0o007 == 0
	}
	return true, true
}

// checkOwner reports whether a file is missing or the node's user can use it, and otherwise records a problem.
// Root can use any file, and another user must own it. The exception is the configuration, which the node only
// reads, so its owner may share it.
func (d *doctor) checkOwner(name string) bool {
	path := filepath.Join(d.dir, name)
	nodeUser := store.NodeOwner(d.dir).User
	info, err := os.Stat(path)
	if err != nil || nodeUser == 0 {
		return true
	}
	owner, mode := store.OwnerOf(info), info.Mode().Perm()
	shared := mode&0o004 != 0 || (mode&0o040 != 0 && owner.Group != 0) // readable by all, or by a group other than root's
	if owner.User == nodeUser || (name == store.ConfigFile && shared) {
		return true
	}
	hint := fmt.Sprintf("chown %d %s", nodeUser, cli.ShellWord(path))
	// chown follows links, so do not advise root to give away a file without checking which it is.
	if link, err := os.Lstat(path); err == nil && link.Mode()&fs.ModeSymlink != 0 {
		hint = fmt.Sprintf("check where the link %s leads, and let user %d use that file", cli.ShellWord(path), nodeUser)
	}
	d.problem("files", hint, "%s is owned by user %d, so the node cannot use it when running as the directory's owner, user %d",
		name, owner.User, nodeUser)
	return false
}
