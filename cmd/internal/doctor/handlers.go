package doctor

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/proto/health"
)

// programs checks the [[on]] programs, because anyone who can modify one can act as the node's user.
func (d *doctor) programs(c config.Config) {
	for _, warning := range c.Warnings() {
		d.problem("on", `in `+config.FileName+`, write an allow list with roles or plain node IDs, or "*" for everyone, and run g2g reload`, "%s", warning)
	}
	passed := 0
	for _, h := range c.On {
		if _, err := cli.FindProgram(h.Run[0]); err != nil {
			fix := "install the program, or correct the handler's run setting in " + config.FileName
			if script, ok := errors.AsType[*cli.ScriptError](err); ok {
				fix = "in the handler's run setting in " + config.FileName + ", " + script.Remedy()
			}
			d.problem("on", fix, "cannot run the handler for %s events: %v", cli.List(h.Event), err)
			continue
		}
		findingsBefore := len(d.found)
		for _, arg := range h.Run { // also the script that an interpreter is given
			if info, err := os.Stat(arg); err == nil && filepath.IsAbs(arg) && info.Mode().IsRegular() {
				d.checkWriters(arg)
			}
		}
		if len(d.found) == findingsBefore {
			passed++
		}
	}
	if passed > 0 {
		d.ok("on", "%s can run", health.Count(passed, "handler"))
	}
}

// checkWriters records a finding if other users can modify a program, or replace it through a parent directory.
func (d *doctor) checkWriters(program string) {
	path, err := filepath.EvalSymlinks(program)
	if err != nil || !hasFileModes {
		return
	}

	nodeUser := store.NodeOwner(d.dir).User
	// Walk from the program up to the root directory, which is its own parent.
	for last := ""; path != last; path, last = filepath.Dir(path), path {
		info, err := os.Stat(path)
		if err != nil {
			return
		}

		owner := store.OwnerOf(info).User
		writeBits := info.Mode().Perm() & 0o022
		if info.IsDir() {
			writeBits &= 0o002 // system directories are often group-writable
		}

		switch {
		case owner != 0 && owner != nodeUser:
			d.problem("on", "chown root "+cli.ShellWord(path), "user %d can modify the handler program %s", owner, program)
			return
		case writeBits != 0 && info.Mode()&fs.ModeSticky == 0: // the sticky bit protects a directory's entries
			d.reportExposed("on", "chmod go-w "+cli.ShellWord(path), path,
				info.Mode().Perm(), writeBits&0o002, "replace the handler program")
			return
		}
	}
}
