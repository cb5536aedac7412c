package instance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/restart"
	"github.com/g2g-net/g2g/node/store"
)

// AdminConfig returns the parts of the node that the admin API uses.
func (n *Instance) AdminConfig() admin.Config {
	return admin.Config{
		Life: n.Life, Self: n.Self, Events: n.Events.Ring, History: n.history, Commands: &n.commands, Log: n.Log,
		Settings: n.Settings, Reloader: n.opt.Reloader,

		Certs: n.Certs, Dialer: n.Dialer, Enroller: n.Enroller, Evictor: n.Evictor, Heartbeat: n.Heartbeat, Inspection: n.Inspection,
		Queries: n.Queries, Replicator: n.Replicator, Restarter: n.Restarter, Services: n.Services, Tags: n.Tags,

		Snapshot: n.Snapshot, Turn: n.Turn, Counters: n.Counters, Ping: n.Ping, Broadcast: n.Broadcast, Backup: n.Backup,
		Leave: n.Leave, AwaitLosses: n.AwaitLosses,
	}
}

// openAdmin opens the admin socket. It returns a nil listener if Options.NoAdmin is set.
func (n *Instance) openAdmin() (net.Listener, error) {
	if n.opt.NoAdmin {
		return nil, nil
	}
	listener, path, err := n.ports.BindAdmin()
	if err != nil {
		return nil, err
	}
	n.adminPath.Store(&path)
	return listener, nil
}

// serveAdmin starts the server of the admin socket, if there is one. Until then, commands wait in the socket's backlog,
// because a node that has not loaded its membership would tell them that it has none.
func (n *Instance) serveAdmin(listener net.Listener) {
	if listener == nil {
		return
	}
	n.adminServer = admin.NewServer(n.AdminConfig())
	n.ports.Serve("admin", n.adminServer, listener)
}

// deferCommands leaves further commands to the next program. They wait in the backlog of the admin socket, and a client that
// is connected already connects again for its next call.
func (n *Instance) deferCommands() {
	n.ports.HandOverAdmin()
	time.Sleep(restart.AcceptedTime)
	go n.adminServer.GracefulStop() // which returns only after the watches have ended
}

// Backup saves the node's pending changes, and then writes an archive of the data directory to w. If the node's status
// already reports a disk error, it archives what is on disk.
func (n *Instance) Backup(ctx context.Context, w io.Writer, opt store.BackupOptions) error {
	err := n.Loop.SaveAll(ctx, n.Loop.DoWhenFree)
	if err != nil {
		err = fmt.Errorf("save the latest changes for the backup: %w", err)
	} else {
		err = n.Dir.Backup(ctx, w, time.Now(), opt)
	}
	switch {
	case err != nil && n.Life.Stopped.Reached():
		return core.ErrStopped
	case errors.Is(err, store.ErrNoNetwork):
		return core.ErrNoNetwork
	}
	return err
}
