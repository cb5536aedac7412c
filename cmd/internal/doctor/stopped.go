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
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/proto/health"
)

// stopped checks whether a node could start in the data directory.
func (d *doctor) stopped(ctx context.Context, c config.Loaded, configValid bool) {
	d.startable(ctx, c, configValid)
	hint := "start the node with " + cli.ServeCommand(d.dir, d.a.AtDir(d.dir))
	if d.count(LevelProblem) > 0 {
		hint = "fix the problems above, then " + hint
	}
	d.warn("node", hint, "no node is running in this data directory")
}

// startable checks the state file and, if the configuration c is valid, whether the ports that the node needs are
// free.
func (d *doctor) startable(ctx context.Context, c config.Loaded, configValid bool) {
	var m local.Membership
	if !d.keyUnusable {
		var ok bool
		if m, ok = d.state(ctx); !ok {
			return
		}
	}
	if !configValid {
		return
	}
	if address := c.Config.Monitor.Listen; address != "" {
		d.checkFree("monitor.listen", address)
	}
	for _, f := range c.Config.Forwards {
		d.checkFree("the listen address of forward "+f.Name(), f.Address)
	}
	if m.Mode == api.ModeClient {
		d.ok("ports", "a client-mode node does not listen on any ports")
		return
	}
	d.checkFree("gossip.listen", c.Config.Gossip.Listen)
	d.checkFree("register.listen", c.Config.Register.Listen)
}

// restartable reports a configuration that is valid, but with which this node could not start.
func (d *doctor) restartable(ctx context.Context, c config.Config) {
	const hint = "change or shorten these settings with g2g config set, g2g route, g2g forward or g2g seeds"
	switch warning, err := local.StartingMembership(ctx, d.dir).CheckConfig(c); {
	case err != nil:
		d.problem("config", hint, "%v", err)
	case warning != "":
		d.warn("config", hint, "%s", warning)
	}
}

// allowLists reports each rule that lacks an allow list.
func (d *doctor) allowLists(loaded config.Loaded) {
	for _, m := range local.MissingLists(loaded, d.atDir()) {
		d.found = append(d.found, Finding{Level: LevelProblem, Check: "config", What: m.What, Hint: m.Remedy, Kind: health.NoAllowList})
	}
}

// state reads the state file, if there is one, and reports whether a node could use it.
func (d *doctor) state(ctx context.Context) (local.Membership, bool) {
	if _, err := os.Lstat(filepath.Join(d.dir, store.StateFile)); errors.Is(err, fs.ErrNotExist) {
		if !d.lostState() {
			d.ok("state", "%s does not exist yet", store.StateFile)
		}
		return local.Membership{}, true
	}

	m, err := local.MembershipIn(d.dir)
	if err == nil {
		err = d.databases(ctx)
	}

	switch {
	case errors.Is(err, store.ErrBusy):
		d.problem("node", "stop the process that has "+store.StateFile+" open",
			"the data directory is locked by a process that is not responding on the admin socket")
	case errors.Is(err, fs.ErrPermission) && d.count(LevelProblem) > 0: // already reported by the file checks
	case errors.Is(err, store.ErrDamaged):
		d.problem("state", stateRemedy, "%v", err)
	case err != nil:
		d.problem("state", "restore the data directory from a backup; see g2g help restore", "%v", err)
	case m.ID == "" && d.lostState(): // lostState has recorded the problem
	case m.ID == "":
		d.warn("state", "join a network with g2g join"+d.a.AtDir(d.dir), "the node has not joined a network yet")
	case m.Evicted():
		d.problem("membership", "if the membership expired, start the node with g2g serve --join @FILE and a newer standing token; "+
			"if an eviction was undone with g2g vouch, just start it", "%s", cli.Reason(m.CheckValid()))
	default:
		d.ok("state", "the node is a member of %s in %s mode", m.Network(), m.Mode)
	}
	return m, err == nil
}

// databases reads all of state.db and returns any error in it. It also verifies the samples, but records a failure
// there as a finding.
func (d *doctor) databases(ctx context.Context) error {
	dir, err := store.Open(d.dir)
	if err != nil {
		return err
	}
	// Skip a permission error if the file checks have reported its cause.
	if err := dir.Samples().Verify(ctx); err != nil && (!errors.Is(err, fs.ErrPermission) || !d.reported("files")) {
		what, hint := store.SplitRemedy(err)
		d.problem("files", hint, "%s", what)
	}
	_, err = dir.Load()
	return errors.Join(err, dir.Close())
}

// checkFree checks that a node could listen on address. The findings call the address by the name in setting.
func (d *doctor) checkFree(setting, address string) {
	if host.SharesPort(address) {
		d.warn("ports", "choose a different port for "+setting,
			"another program listens on the port of %s %s, so its clients may reach the node instead", setting, address)
		return
	}
	l, err := host.ListenForward(address, net.Listen)
	if err == nil {
		_ = l.Close()
		d.ok("ports", "%s %s is free", setting, address)
		return
	}
	hint := fmt.Sprintf("set %s to a different address; see g2g help config", setting)
	switch forMembers := (config.Rule{Address: address}).MemberPort() != ""; {
	case host.AddressInUse(err) && forMembers:
		hint = "change the server's address and restart it, before you start the node"
	case host.AddressInUse(err):
		hint = "stop the process that is using the port, or choose a different port for " + setting
	case errors.Is(err, syscall.ENOENT):
		hint = "create the socket's directory, or " + hint
	}
	d.problem("ports", hint, "%s: %v", setting, err)
}
