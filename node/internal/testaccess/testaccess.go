// Package testaccess lets the tests in node/integration reach the private parts of a node, without adding to the public
// API. A test names the node by its data directory, as it does for [store.InjectFaults], because that is the one
// argument that every way of opening a node takes. Only package node and tests may import this package.
package testaccess

import (
	"net/netip"
	"sync"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/conn/direct"
	"github.com/g2g-net/g2g/node/internal/core/driver"
	"github.com/g2g-net/g2g/node/internal/core/eventlog"
	"github.com/g2g-net/g2g/node/internal/core/membership"
	"github.com/g2g-net/g2g/node/internal/subsystem/dialer"
	"github.com/g2g-net/g2g/node/internal/subsystem/enroll"
	"github.com/g2g-net/g2g/node/internal/subsystem/eviction"
	"github.com/g2g-net/g2g/node/internal/subsystem/inspection"
	"github.com/g2g-net/g2g/node/internal/subsystem/queries"
	"github.com/g2g-net/g2g/node/internal/subsystem/relaying"
	"github.com/g2g-net/g2g/node/internal/subsystem/replication"
	"github.com/g2g-net/g2g/node/internal/subsystem/services"
	"github.com/g2g-net/g2g/node/store"
)

// Access is what a test exchanges with a node as it opens. Outside tests, it is the zero value.
type Access struct {
	Overrides Overrides

	// Opened, if set, receives the node's parts before the node runs, and before its Options.Setup.
	Opened func(*Parts)
}

// Overrides are the options that only tests can set. All fields are optional.
type Overrides struct {
	Hosts func() []netip.Addr // replaces the addresses of the host's interfaces

	// DialFrom and HasRoute give a node with a custom Options.Dial direct connections and NAT64.
	DialFrom direct.Dialer
	HasRoute func(netip.Addr) bool

	NoResume   bool // connections end with their sockets, like those to a peer that serves no applications
	TableLimit int  // lowers the capacity of the tables of revocation records and grants
}

// Parts are the private parts of one node.
type Parts struct {
	Admin    admin.Node
	Settings func() *config.Config // returns the settings in effect
	Dir      *store.Dir
	Loop     *driver.Loop
	Self     *membership.Self
	Events   *eventlog.Log

	Dialer     *dialer.Dialer
	Enroller   *enroll.Enroller
	Evictor    *eviction.Evictor
	Inspection *inspection.Inspection
	Queries    *queries.Queries
	Relays     *relaying.Relays
	Replicator *replication.Replicator
	Services   *services.Services
}

var (
	mu    sync.Mutex
	byDir = map[string]Access{}
)

// Register applies access to the nodes that are opened with exactly the path dir, until undo is called.
func Register(dir string, access Access) (undo func()) {
	mu.Lock()
	defer mu.Unlock()
	byDir[dir] = access

	return func() {
		mu.Lock()
		defer mu.Unlock()
		delete(byDir, dir)
	}
}

// For returns what is registered for dir, or the zero value.
func For(dir string) Access {
	mu.Lock()
	defer mu.Unlock()
	return byDir[dir]
}
