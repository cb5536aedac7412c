package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"syscall"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/store"
)

// stopped looks whether a node could run in a folder where none does.
func (d *doctor) stopped(ctx context.Context, c config.Loaded, known bool) {
	d.startable(ctx, c, known)
	hint := "start it: g2g serve" + d.a.AtDir(d.dir)
	if d.count(LevelProblem) > 0 {
		hint = "mend the problems, then " + hint
	}
	d.warn("node", hint, "no node runs in the folder")
}

func (d *doctor) startable(ctx context.Context, c config.Loaded, known bool) {
	var m local.Membership
	if !d.locked {
		var ok bool
		if m, ok = d.state(); !ok {
			return
		}
	}
	if !known {
		return
	}
	if m.Mode == api.ModeClient {
		d.ok("ports", "a client-mode node has none")
		return
	}
	d.free(ctx, "gossip.listen", c.Config.Gossip.Listen)
	d.free(ctx, "register.listen", c.Config.Register.Listen)
}

// state reads the state file, if there is one, and says whether a node could use it.
func (d *doctor) state() (local.Membership, bool) {
	if _, err := os.Lstat(filepath.Join(d.dir, store.StateFile)); errors.Is(err, fs.ErrNotExist) {
		d.ok("state", "there is no %s yet", store.StateFile)
		return local.Membership{}, true
	}
	m, err := local.MembershipIn(d.dir)
	switch {
	case errors.Is(err, store.ErrBusy):
		d.problem("node", "find the process that has "+store.StateFile+" open, and end it", "a process has the folder open, but does not answer at its socket")
	case errors.Is(err, fs.ErrPermission) && d.count(LevelProblem) > 0: // of the files, which is said
	case err != nil:
		d.problem("state", "put the folder back from a backup: g2g help backup", "%v", err)
	case m.ID == "":
		d.warn("state", "join one: g2g join"+d.a.AtDir(d.dir), "the folder belongs to no network yet")
	default:
		d.ok("state", "a member of %s in %s mode", m.Network(), m.Mode)
	}
	return m, err == nil
}

// free tries to listen as a node would.
func (d *doctor) free(ctx context.Context, key, address string) {
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", address)
	if err == nil {
		_ = l.Close()
		d.ok("ports", "%s %s is free", key, address)
		return
	}
	hint := fmt.Sprintf("choose another address for %s: g2g help config", key)
	if errors.Is(err, syscall.EADDRINUSE) {
		hint = "another program or node listens there: end it, or choose another port for " + key
	}
	d.problem("ports", hint, "%s: %v", key, err)
}
