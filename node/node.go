// Package node embeds a g2g node in a Go program. A node joins a network, detects failed peers
// through gossip, and serves and calls gRPC services over mutual TLS (mTLS).
//
// [Start] runs a node that keeps its identity and state in a data directory:
//
//	n, err := node.Start(ctx, dir, node.DefaultConfig(), node.Options{
//		Token: token, // from "g2g nominate"; or set Found to create a network
//		Services: func(r grpc.ServiceRegistrar) {
//			pb.RegisterGreeterServer(r, greeter{})
//		},
//	})
//	if err != nil {
//		return err
//	}
//	defer n.Close()
//
// With a running node, a program can:
//
//   - call gRPC services on other members with [Node.NewClient] or [Node.Dial];
//   - track membership with [Node.Peers], [Node.AllPeers] and [Node.Events];
//   - send and answer queries with [Node.Query] and [Node.HandleQuery];
//   - replicate data with [Node.LoadData], or with [Items] and [Node.Publish];
//   - admit and remove members with [Node.Nominate] and [Node.Evict].
//
// Setting names such as signature.source refer to keys in g2g.toml and to the corresponding fields
// of [Config]. To start a network in a test, use [github.com/g2g-net/g2g/node/nodetest].
//
// The protocol logic is a state machine in package gossip. This package drives it and owns the
// clock, sockets, files and goroutines.
package node

import (
	"context"
	crand "crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/linked"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/internal/overlay"
	"github.com/g2g-net/g2g/node/internal/panics"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/tokens"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// Errors returned by this package, usually wrapped. Test for them with [errors.Is]. Unless
// documented otherwise, an operation that fails with one of these errors has changed nothing.
var (
	// ErrFolderBusy means that another process has locked the data directory.
	ErrFolderBusy = store.ErrBusy

	// ErrNoNetwork means that the node has not joined a network.
	ErrNoNetwork = admin.ErrNoNetwork

	// ErrHasNetwork means that the node already belongs to a network.
	ErrHasNetwork = admin.ErrHasNetwork

	// ErrRefused means that a request to join, to issue a token, or to evict or reinstate a member
	// was rejected, or that a query failed because this node is no longer a member. A join can be
	// rejected by the member that the node connected to, or by the member that issued the token.
	ErrRefused = admin.ErrRefused

	// ErrUnreachable means that the node could not reach another node. [Node.Join] returns it if
	// none of the registration addresses responds, and [Node.Ping] returns it if the peer does not
	// respond.
	ErrUnreachable = admin.ErrUnreachable

	// ErrInvalid means that the caller passed an invalid argument.
	ErrInvalid = admin.ErrInvalid

	// ErrNoToken means that the ID passed to [Node.Revoke] does not match exactly one of the tokens
	// that this node issued.
	ErrNoToken = tokens.ErrNoToken

	// ErrBusy means that the node is overloaded or has reached a rate limit. Retry the operation
	// later.
	ErrBusy = admin.ErrBusy
)

// errFull is a request for which the inbox has no place.
var errFull = also{transport.ErrBusy, ErrBusy}

// Version is the program version that a node displays if Options.Version is empty.
var Version = "devel"

const (
	inboxSize     = 256             // requests that wait for the loop; one more is refused
	maxReaching   = 16              // concurrent dials for Reach requests
	maxRelocating = 4               // background lookups of dialed peers
	goodbyeTime   = 2 * time.Second // that a leaving node waits for its goodbye to be heard
	dialTimeout   = time.Second
	hostsEvery    = 5 * time.Second

	// silentCaller is how long a peer with calls in flight may send nothing, not even a ping.
	silentCaller = 2 * time.Minute
	// settleTime is how long a new member's calls to a service wait for a peer to be heard of that serves it.
	settleTime = 5 * time.Second
	// idleConnection is how long a connection to a peer that is not active is kept unused: longer than any call.
	idleConnection = time.Minute
)

// Options connects a node to the program that embeds it. All fields are optional. By default, a
// node uses the system's network and source of randomness, and does not log.
//
// Token, At, Found, Unjoined and Setup apply only to [Start]. [OpenWith] ignores them.
type Options struct {
	// Log receives the node's log output. If it is nil, the output is discarded.
	Log *slog.Logger

	// Listen opens the node's TCP listeners. The default is [net.Listen].
	Listen func(network, address string) (net.Listener, error)

	// Dial opens the node's outgoing connections. The default dials TCP.
	Dial transport.Dialer

	// Resolve looks up the host names that the node dials. If it is nil and Dial is set, host names
	// are passed to Dial unresolved. If both are nil, the system resolver is used.
	Resolve func(ctx context.Context, host string) ([]netip.Addr, error)
	hosts   func() []netip.Addr // at which others can reach this host; nil for what its interfaces say

	// Random is the source of randomness for keys and secrets. The default is crypto/rand.
	Random io.Reader

	// NoAdmin disables the admin socket, which g2g commands need to control the running node.
	NoAdmin bool

	// Stalled simulates a hung node in tests and demos. If set, it is called before each automatic
	// heartbeat. When it returns true, the node skips the heartbeat but still responds to peers.
	Stalled func() bool

	// Services registers the program's gRPC services. It is called before the gossip port opens.
	// Unless Allow restricts them, any member can call these services; use [CallerFrom] to identify the caller.
	// The protobuf packages g2g and g2g.* are reserved. A client-mode node opens no ports and
	// therefore serves no calls.
	//
	// Streams have no maximum lifetime. They outlive certificate rotations, and end when either node
	// is evicted, revokes its certificates or stops.
	//
	// Messages are limited by proxy.max_message, and a call's headers to 32 KiB.
	Services func(grpc.ServiceRegistrar)

	// Allow restricts who can call the services that Services registers. Its keys are full service
	// names. Other members get PermissionDenied. See also [Node.SetAllow].
	Allow map[string]AllowList

	// Standalone says that the process does nothing but run this node, so proxy.memory can be
	// compared with the whole heap. Otherwise, the node counts only the calls whose receivers do not
	// keep up, each as one proxy.window.
	Standalone bool

	// UnaryInterceptors and StreamInterceptors wrap the methods registered by Services. The first
	// interceptor is the outermost. They run after the caller has been authenticated, so they can
	// use [CallerFrom]. They do not apply to g2g's own methods. Nor do they apply to calls that the
	// node proxies to a backend in Config.Routes. Those calls are passed on as raw bytes, so the
	// backend must check them itself.
	UnaryInterceptors  []grpc.UnaryServerInterceptor
	StreamInterceptors []grpc.StreamServerInterceptor

	// Items gives the node access to the application's data for replication. The node exchanges
	// items with peers whose data signatures differ from its own. Unless signature.source is
	// "application", the node ignores Items and logs a warning.
	Items Items

	// Version is the program version that "g2g status" shows. It defaults to the package variable
	// [Version].
	Version string

	// Reloader lets "g2g reload" reload the program's configuration. If it is nil, that command
	// fails, and "g2g config view" shows the node's settings without their origins.
	Reloader admin.Reloader

	// JoinOnly is for a program that calls [Node.Join] and then closes the node. The node sends no
	// heartbeats and does not gossip, so its peers list it only once it is started without this option.
	JoinOnly bool

	// Only Start uses the following options. Open and OpenWith ignore them.

	// Token is a token as printed by "g2g nominate". Start uses it to join if the node does not yet
	// belong to a network. A different standing token replaces the one that the node joined with.
	// Token and Found are mutually exclusive.
	Token string

	// Renew returns the latest standing (reusable) token. A node that joined with a standing token
	// calls Renew about every 15 seconds. If the result is a different valid token, the node switches
	// its membership to that token.
	Renew func() (string, error)

	// At is the registration address (host:port) of the member to join through. It overrides the
	// addresses in Token.
	At string

	// Found is the name of a network to create if the node does not yet belong to one.
	Found string

	// Unjoined lets Start succeed even if the node does not belong to a network. The node then
	// waits for "g2g join" or a call to [Node.Join].
	Unjoined bool

	// Setup is called before the node starts serving. Use it to pass the node to your service
	// implementations and to call [Node.HandleQuery] or [Node.SetTags]. Methods that need the
	// network, such as [Node.Peers] and [Node.Publish], fail with [ErrNoNetwork] until
	// [Node.Entered] is closed. The node does not run until Setup returns, so wait for that channel
	// or for events only in another goroutine. If Setup returns an error, Start fails.
	Setup func(*Node) error
}

// A Node is one instance of g2g, backed by a data directory. Create one with [Start], or with
// [Open] followed by [Node.Run]. Its methods are safe for concurrent use.
type Node struct {
	dir      *store.Dir
	cfg      atomic.Pointer[config.Config] // Reload replaces it
	opt      Options
	log      *slog.Logger
	panics   *panics.Recoverer // of the program's code
	identity *pki.Identity
	started  time.Time

	inbox      chan *job
	waiting    shares // places in it
	life       *life
	joining    chan struct{}         // holds one while the node joins or founds
	joinRetry  atomic.Pointer[error] // why the join in progress is being retried
	tasks      sync.WaitGroup
	workers    workers
	reaching   chan struct{} // a place a dial on behalf of a member
	relocating chan struct{} // one value per background lookup of a dialed peer
	work       work
	events     *eventLog
	past       *admin.History
	disk       diskState
	isolated   isolation
	programs   transport.Services
	queries    *fanout.Engine
	senders    *querySenders
	peers      *overlay.Cache
	finder     *lookup.Finder
	trade      *trade
	tags       ownTags
	names      *names // of hosts
	strange    *names // of hosts that joiners name: they push out none of the others
	services   services
	relays     relays
	adminPath  atomic.Pointer[string] // of the socket, once it is open

	leaf    atomic.Pointer[pki.Leaf]
	trust   atomic.Pointer[pki.Trust]
	member  atomic.Pointer[member] // nil without a network
	contact atomic.Pointer[view.Contact]
	order   publishedOrder
	hosts   memberHosts

	// The loop's own.
	machine    *gossip.Machine
	renewal    renewal // of the leaf
	prolong    prolonging
	addresses  ownAddresses
	seeds      []gossip.Seed    // on disk
	readings   []gossip.Reading // room for the next
	dimensions dimensionWatch
	fatal      error
}

// memberHosts are the addresses of members, as they were when the loop last looked.
type memberHosts struct {
	atomic.Pointer[map[netip.Addr]struct{}]
	lookAt time.Time // the loop's own
}

// Open opens and locks the data directory dir, creating the directory and the node's identity if
// necessary. It does not start the node. The lock is held until [Node.Close] is called or
// [Node.Run] returns. A nil log discards log output. Most programs should use [Start] instead.
func Open(dir string, cfg config.Config, log *slog.Logger) (*Node, error) {
	return OpenWith(dir, cfg, Options{Log: log})
}

// OpenWith is like [Open] but accepts [Options].
func OpenWith(dir string, cfg config.Config, opt Options) (*Node, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("open node: %w", also{err, ErrInvalid})
	}
	opt, caught := opt.guarded()
	opt = opt.withDefaults()
	programs, err := opt.collect(caught)
	if err == nil {
		err = errors.Join(checkRoutes(cfg.Routes, programs), checkAllow(opt.Allow, programs))
	}
	if err != nil {
		return nil, fmt.Errorf("open node: %w", err)
	}
	if err := store.Create(dir); err != nil {
		return nil, fmt.Errorf("open node: %w", err)
	}
	d, err := store.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("open node: %w", err)
	}
	identity, err := d.EnsureIdentity(opt.Random)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open node: %w", err), d.Close())
	}
	n := &Node{
		dir: d, opt: opt, log: opt.Log, panics: caught, identity: identity, started: time.Now(),
		inbox: make(chan *job, inboxSize), life: newLife(), workers: newWorkers(), reaching: make(chan struct{}, maxReaching),
		events: newEventLog(opt.Log), past: admin.NewHistory(), programs: programs,
		names: newNames(opt.Resolve), strange: newNames(opt.Resolve), joining: make(chan struct{}, 1),
		relocating: make(chan struct{}, maxRelocating),
	}
	for _, note := range d.Notes() {
		n.log.Warn("data directory permissions allowed group access", "detail", note)
	}
	n.warnIgnored(cfg)
	n.cfg.Store(&cfg)
	n.openServices(cfg)
	n.openRelays()
	n.trade = newTrade(cfg, n.ownData(cfg), n.log)
	n.order.now.Store(newQueryOrder(nil))
	if err = n.openQueries(); err == nil {
		err = n.queries.Handle(fanout.Forget, n.answerForget)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open node: %w", err), d.Close())
	}
	return n, nil
}

// warnIgnored logs the options and settings that are set but have no effect.
func (n *Node) warnIgnored(cfg config.Config) {
	if n.opt.Items != nil && cfg.Signature.Source != config.SourceApplication {
		n.log.Warn(`ignoring Options.Items; set Config.Signature.Source to "application" and call Node.Publish`,
			"source", cfg.Signature.Source)
	}
	if cfg.Monitor.Listen != "" && !linked.Monitor {
		n.log.Warn("ignoring Config.Monitor.Listen; serve monitor.Handler from package node/monitor on that address",
			"address", cfg.Monitor.Listen)
	}
}

func (o Options) withDefaults() Options {
	if o.Listen == nil {
		o.Listen = net.Listen
	}
	if o.Dial == nil {
		if o.Resolve == nil {
			o.Resolve = systemNames
		}
		d := &net.Dialer{Timeout: dialTimeout}
		o.Dial = func(ctx context.Context, address string) (net.Conn, error) { return d.DialContext(ctx, "tcp", address) }
	}
	if o.hosts == nil {
		o.hosts = systemHosts()
	}
	if o.Random == nil {
		o.Random = crand.Reader
	}
	if o.Version == "" {
		o.Version = Version
	}
	return o
}

// newRand seeds the machine's chance from the node's randomness.
func newRand(random io.Reader) (*rand.Rand, error) {
	var seed [32]byte
	if _, err := io.ReadFull(random, seed[:]); err != nil {
		return nil, fmt.Errorf("seed random number generator: %w", err)
	}
	if binary.BigEndian.Uint64(seed[:]) == 0 {
		seed[0] = 1
	}
	return rand.New(rand.NewChaCha8(seed)), nil
}

// ID returns the node's ID.
func (n *Node) ID() pki.ID { return n.identity.ID() }

// doors is the node as its three ports see it: what transport and admin ask of it, and programs need not.
type doors struct{ *Node }

// Leaf is the one in use. transport asks at each handshake.
func (n doors) Leaf() *pki.Leaf { return n.leaf.Load() }

// Trust is what leaves are judged by now.
func (n doors) Trust() *pki.Trust { return n.trust.Load() }

// Ready returns a channel that is closed once the node is running. At that point, the admin socket
// is open. If the node is a member of a network, its ports are open too.
func (n *Node) Ready() <-chan struct{} { return n.life.ready }

// Entered returns a channel that is closed once the node is a member of a network and has opened
// its ports.
func (n *Node) Entered() <-chan struct{} { return n.life.entered }

// Info describes a running node's identity and listening addresses.
type Info struct {
	Name     string   // the node's name
	ID       string   // the node's ID in text form
	Gossip   string   // bound address of the gossip port; empty if not listening
	Register string   // bound address of the registration port; empty if not listening
	Admin    string   // path of the admin socket; empty if disabled
	Member   bool     // whether the node has joined a network
	Forwards []string // bound address of each proxy port in Config.Forwards, in the same order
}

// Info returns the node's identity and the addresses that it is listening on.
func (n *Node) Info() Info {
	info := Info{Name: n.cfg.Load().Name, ID: n.ID().String()}
	if path := n.adminPath.Load(); path != nil {
		info.Admin = *path
	}
	for _, f := range n.services.forwards.Status() {
		info.Forwards = append(info.Forwards, f.Bound)
	}
	if m := n.member.Load(); m != nil {
		info.Gossip, info.Register, info.Member = m.gossipAt, m.registerAt, true
	}
	return info
}
