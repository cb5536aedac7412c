// Package instance starts, wires and stops the subsystems of one node. Packages node, host, monitor and nodetest are
// interfaces to it.
//
// It must not hold a feature's state or logic. Those belong in the subsystems, and the protocol's decisions in the state
// machine in package gossip.
package instance

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/internal/network"
	"github.com/g2g-net/g2g/node/internal/outbound"
	"github.com/g2g-net/g2g/node/internal/queries"
	"github.com/g2g-net/g2g/node/internal/replication"
	"github.com/g2g-net/g2g/node/internal/restart"
	"github.com/g2g-net/g2g/node/internal/services"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/store"
)

// A Handle is what node.Node is defined from. Its field is private, so a program cannot reach the instance, while the
// packages of g2g convert a *node.Node to a *Handle.
type Handle struct{ instance *Instance }

// Instance returns the instance behind h.
func (h *Handle) Instance() *Instance { return h.instance }

// An Instance is one node, backed by a data directory. Its methods are safe for concurrent use, and its exported fields
// never change.
type Instance struct {
	Handle *Handle // the same for every interface, so that a program sees one *node.Node

	cfg       atomic.Pointer[config.Config] // Reload replaces it
	opt       Options
	started   time.Time
	adminPath atomic.Pointer[string] // set once the admin socket is open
	monitored atomic.Bool            // see MarkMonitored
	losses    inflight.Losses        // set before Life.Stopped is reached

	adminServer *grpc.Server // nil without an admin socket; set before it serves a command
	commands    base.TaskSet // its running calls

	// What the subsystems share.
	Dir     *store.Dir
	Log     *slog.Logger
	Panics  *base.Recoverer // for the program's callbacks
	Life    *core.Life
	Loop    *core.Loop
	Self    *core.Self
	Events  *core.EventLog
	history *admin.History

	// The subsystems; see wire.
	Certs      *members.Rotator
	Dialer     *network.Dialer
	Enroller   *members.Enroller
	Evictor    *members.Evictor
	Heartbeat  *replication.Publisher
	Inspection *queries.Inspection
	Queries    *queries.Queries
	Relays     *network.Relays
	Replicator *replication.Replicator
	Restarter  *restart.Restarter
	Services   *services.Services
	Tags       *members.Tags
	ports      *network.Ports
}

// open opens the data directory dir, creating it and the node's identity if necessary, and locks it
// until the node is closed or has run. It does not start the node.
func open(dir string, cfg config.Config, opt Options) (*Instance, error) {
	opt.inherited = restart.Inherit(opt.Program, dir, cfg)
	n, err := newNode(dir, cfg, opt)
	if err != nil {
		opt.inherited.Close()
	}
	return n, err
}

// newNode validates the configuration, opens the data directory and wires the subsystems.
func newNode(dir string, cfg config.Config, opt Options) (*Instance, error) {
	if err := cmp.Or(cfg.Validate(), outbound.CheckEnvironment(cfg.Outbound.Proxy)); err != nil {
		return nil, fmt.Errorf("open node: %w", core.Also(err, core.ErrInvalid))
	}
	if opt.Items != nil && cfg.Signature.Source != config.SourceApplication {
		return nil, fmt.Errorf(`open node: %w: Options.Items would not be replicated; set Config.Signature.Source to "application", `+
			"and call Node.PublishSummary", core.ErrInvalid)
	}

	opt, caught := opt.guarded()
	opt.alerts = cmp.Or(opt.alerts, opt.Log)
	opt = opt.withDefaults()

	registered, err := opt.collect(caught)
	if err == nil {
		err = errors.Join(
			services.CheckLists(opt.Allow),
			services.CheckMemberAddresses(cfg, opt.customDial),
			sockets.CheckBackends(dir, cfg.Routes...),
		)
	}
	if err != nil {
		return nil, fmt.Errorf("open node: %w", err)
	}

	if err := store.Create(dir); err != nil {
		return nil, fmt.Errorf("open node: %w", err)
	}
	d, err := store.OpenLocked(dir, opt.inherited.Lock)
	if err != nil {
		return nil, fmt.Errorf("open node: %w", err)
	}
	identity, err := d.EnsureIdentity(opt.Random)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open node: %w", err), d.Close())
	}

	n := &Instance{
		Dir: d, opt: opt, Log: opt.Log, Panics: caught, started: time.Now(),
		Life: core.NewLife(), Events: core.NewEventLog(opt.Log), history: admin.NewHistory(),
	}
	n.Handle = &Handle{n}

	for _, note := range d.Notes() {
		n.Log.Warn("check the data directory", "detail", note)
	}
	if warning := store.SyncWarning(d.Path()); warning != "" {
		n.Log.Warn("check the data directory", "detail", warning)
	}

	n.cfg.Store(&cfg)
	if err := n.wire(identity, registered); err != nil {
		return nil, errors.Join(fmt.Errorf("open node: %w", err), d.Close())
	}
	if !opt.JoinOnly { // g2g join lacks the flags of g2g serve, so stored tags would yield to the wrong configuration
		n.Tags.Load()
	}
	return n, nil
}

// Settings returns the settings in effect. Callers must not modify them.
func (n *Instance) Settings() *config.Config { return n.cfg.Load() }

// AdminPath returns the path of the admin socket, or "" if that is not open.
func (n *Instance) AdminPath() string {
	if path := n.adminPath.Load(); path != nil {
		return *path
	}
	return ""
}
