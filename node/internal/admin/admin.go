// Package admin serves a node's admin API on a Unix socket in its data directory. The g2g commands
// and local programs use this API to inspect and control a running node. Requests for the node's
// state are answered from immutable snapshots.
//
// The package owns the validation of requests, the conversion to protobuf messages, and the history
// of peers. It must not make protocol decisions or change a node's state except through its [Config].
package admin

import (
	"context"
	"io"
	"log/slog"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/internal/network"
	"github.com/g2g-net/g2g/node/internal/queries"
	"github.com/g2g-net/g2g/node/internal/replication"
	"github.com/g2g-net/g2g/node/internal/restart"
	"github.com/g2g-net/g2g/node/internal/services"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// Config holds the parts of a running node that the admin API uses.
type Config struct {
	Life     *core.Life
	Self     *core.Self
	Events   *core.EventRing // the server's streams end when it is closed, and GracefulStop waits for them until then
	History  *History        // filled by the node
	Commands *base.TaskSet   // receives the running calls, except for watches and sessions
	Log      *slog.Logger
	Settings func() *config.Config
	Reloader Reloader // nil if the program cannot reload

	Certs      *members.Rotator
	Dialer     *network.Dialer
	Enroller   *members.Enroller
	Evictor    *members.Evictor
	Heartbeat  *replication.Publisher
	Inspection *queries.Inspection
	Queries    *queries.Queries
	Replicator *replication.Replicator
	Restarter  *restart.Restarter
	Services   *services.Services
	Tags       *members.Tags

	// The operations that belong to no single subsystem. They are methods of instance.Instance, which describes them.
	Snapshot    func(context.Context) (core.Snapshot, error)
	Turn        func() uint64
	Counters    func() []Counter
	Ping        func(ctx context.Context, peer pki.ID, count int, report func(time.Duration, error) error) error
	Broadcast   func(ctx context.Context, name string, payload []byte) error
	Backup      func(context.Context, io.Writer, store.BackupOptions) error
	Leave       func(context.Context) error
	AwaitLosses func(context.Context) (inflight.Losses, error)
}

// EventCounter is the name prefix of the counters that count events by kind, such as events_dead.
const EventCounter = "events_"

// A Counter is a cumulative count since the node started.
type Counter struct {
	Name   string // for example, "handshakes_failed"
	Method string // the gRPC method; empty if the counter is not per method
	Value  uint64 // never decreases while the node runs
}
