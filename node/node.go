// Package node runs one node of a network: it owns the clock, the sockets, the files and the goroutines around the gossip
// machine.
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
	"github.com/g2g-net/g2g/node/internal/panics"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/tokens"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// What callers branch on. None of them changed anything but where said.
var (
	ErrFolderBusy  = store.ErrBusy        // another process serves the folder
	ErrNoNetwork   = admin.ErrNoNetwork   // the folder belongs to no network yet
	ErrHasNetwork  = admin.ErrHasNetwork  // the folder belongs to a network already
	ErrRefused     = admin.ErrRefused     // by an acceptor or a nominator
	ErrUnreachable = admin.ErrUnreachable // nobody answered at the token's addresses
	ErrInvalid     = admin.ErrInvalid     // the caller's fault
	ErrNoToken     = tokens.ErrNoToken    // Revoke knows no such token of this node
	ErrBusy        = admin.ErrBusy        // too much is asked of the node at once; it may be asked again later
)

// errFull is a request for which the inbox has no place.
var errFull = also{transport.ErrBusy, ErrBusy}

// Version is the program's, for people.
var Version = "devel"

const (
	inboxSize   = 256             // requests that wait for the loop; one more is refused
	maxReaching = 4               // dials on behalf of members under way
	goodbyeTime = 2 * time.Second // that a leaving node waits for its goodbye to be heard
	dialTimeout = time.Second
	hostsEvery  = 5 * time.Second

	// settleTime is how long a new member's calls to a service wait for a peer to be heard of that serves it.
	settleTime = 5 * time.Second
	// idleConnection is how long a connection to a peer that is not active is kept unused: longer than any call.
	idleConnection = time.Minute
)

// Options are the places where tests and programs put something else. The zero Options are a real node's.
type Options struct {
	Log    *slog.Logger // nil for none
	Listen func(network, address string) (net.Listener, error)
	Dial   transport.Dialer
	// Resolve looks up the host names that the node dials. nil takes the system's resolver, or, where Dial is set, leaves names to that.
	Resolve func(ctx context.Context, host string) ([]netip.Addr, error)
	hosts   func() []netip.Addr // at which others can reach this host; nil for what its interfaces say
	Random  io.Reader           // makes keys and secrets; nil for the system's
	NoAdmin bool                // opens no admin socket
	// Stalled tells, before each sign of life, whether the node shall make none although it answers; nil for never. It is for
	// showing what becomes of such a node.
	Stalled func() bool
	// Services registers a program's gRPC services on the Gossip port, before it opens; nil for none. Every member may call
	// them, in either mode, and CallerFrom tells who does. Names in the packages g2g and g2g.* are refused. A client-mode
	// member has no port, so it serves none. No call outlives its connection, which ends a sixth of leaf.life after it was
	// made, and a grace of a twenty-fourth (at most 10 minutes): a stream is cut then and must be begun anew, and a unary call
	// that takes longer than the grace may be. A message has at most 4 MiB, a call's headers 8 KiB.
	Services func(grpc.ServiceRegistrar)
	// UnaryInterceptors and StreamInterceptors run before the methods of Services, in order, the first outermost, once the caller was
	// judged: CallerFrom works in them. The node's own methods and routed calls have none of them: a route carries bytes, and its backend
	// is the place for checks.
	UnaryInterceptors  []grpc.UnaryServerInterceptor
	StreamInterceptors []grpc.StreamServerInterceptor
	// Items are the program's data, which the node exchanges with peers whose data differ, where signature.source is application; nil for none.
	Items Items
	// Version is the program's, which g2g status shows; empty for Version.
	Version string

	// What Start does with a folder that belongs to no network. Open and OpenWith pass by it.

	Token string // joins the network of this token, as g2g nominate prints it
	// Renew gives the text of the standing token that is the newest, where Token was one: it is asked in the last third of a membership that ends.
	Renew    func() (string, error)
	At       string // with Token: the Registration address of another member than the token's
	Found    string // founds a network of this name
	Unjoined bool   // waits for g2g join, or Join
	// Setup gets the node before it serves; nil for none. Here a program keeps it for the handlers of its Services, and calls HandleQuery. An
	// error ends the start.
	Setup func(*Node) error
}

// A Node is a folder that is open, and while Run runs, a process of the network. Its methods may be called from many
// goroutines.
type Node struct {
	dir      *store.Dir
	cfg      atomic.Pointer[config.Config] // Reload replaces it
	opt      Options
	log      *slog.Logger
	panics   *panics.Recoverer // of the program's code
	identity *pki.Identity
	started  time.Time

	inbox    chan *job
	waiting  shares // places in it
	life     *life
	joining  chan struct{} // holds one while the node joins or founds
	tasks    sync.WaitGroup
	workers  workers
	reaching chan struct{} // a place a dial on behalf of a member
	work     work
	events   *eventLog
	past     *admin.History
	disk     diskState
	isolated isolation
	programs transport.Services
	queries  *fanout.Engine
	trade    *trade
	tags     ownTags
	running  atomic.Int64 // calls of programs on the Gossip port
	names    *names       // of hosts
	strange  *names       // of hosts that joiners name: they push out none of the others
	local    localSockets

	leaf    atomic.Pointer[pki.Leaf]
	trust   atomic.Pointer[pki.Trust]
	member  atomic.Pointer[member] // nil without a network
	contact atomic.Pointer[view.Contact]
	order   publishedOrder
	hosts   memberHosts

	// The loop's own.
	machine   *gossip.Machine
	renewal   renewal // of the leaf
	prolong   prolonging
	addresses ownAddresses
	seeds     []gossip.Seed    // on disk
	readings  []gossip.Reading // room for the next
	fatal     error
}

// memberHosts are the addresses of members, as they were when the loop last looked.
type memberHosts struct {
	atomic.Pointer[map[netip.Addr]struct{}]
	lookAt time.Time // the loop's own
}

// Open opens the folder of a node, which an Init or a first Open made, and locks it. Close it, or Run it to its end.
func Open(dir string, cfg config.Config, log *slog.Logger) (*Node, error) {
	return OpenWith(dir, cfg, Options{Log: log})
}

// OpenWith is Open with other sockets, randomness or logs.
func OpenWith(dir string, cfg config.Config, opt Options) (*Node, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("open node: %w", also{err, ErrInvalid})
	}
	opt, caught := opt.guarded()
	opt = opt.withDefaults()
	programs, err := opt.collect(caught)
	if err == nil {
		err = checkRoutes(cfg.Routes, programs)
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
	}
	for _, note := range d.Notes() {
		n.log.Warn(note)
	}
	n.cfg.Store(&cfg)
	n.trade = newTrade(cfg, n.ownItems(cfg))
	n.order.now.Store(newQueryOrder(nil))
	random, err := newRand(opt.Random)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open node: %w", err), d.Close())
	}
	n.queries = fanout.New(fanout.Config{ID: n.ID(), Carrier: asker{n}, Random: random, IDs: opt.Random, Log: opt.Log, Tagged: n})
	return n, nil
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
		return nil, fmt.Errorf("seed: %w", err)
	}
	if binary.BigEndian.Uint64(seed[:]) == 0 {
		seed[0] = 1
	}
	return rand.New(rand.NewChaCha8(seed)), nil
}

// ID is the node's.
func (n *Node) ID() pki.ID { return n.identity.ID() }

// doors is the node as its three ports see it: what transport and admin ask of it, and programs need not.
type doors struct{ *Node }

// Leaf is the one in use. transport asks at each handshake.
func (n doors) Leaf() *pki.Leaf { return n.leaf.Load() }

// Trust is what leaves are judged by now.
func (n doors) Trust() *pki.Trust { return n.trust.Load() }

// Ready is closed once the node runs: its admin socket is open, and its ports are if it is a member.
func (n *Node) Ready() <-chan struct{} { return n.life.ready }

// Entered is closed once the node is a member of a network, and its ports are up.
func (n *Node) Entered() <-chan struct{} { return n.life.entered }

// Info is what a caller prints of a node that is ready.
type Info struct {
	Name     string
	ID       string
	Gossip   string // as bound; empty without a listener
	Register string
	Admin    string
	Member   bool
	Forwards []string // as bound, in the order of the configuration
}

// Info tells the addresses as bound.
func (n *Node) Info() Info {
	info := Info{Name: n.cfg.Load().Name, ID: n.ID().String()}
	info.Admin, info.Forwards = n.local.bound()
	if m := n.member.Load(); m != nil {
		info.Gossip, info.Register, info.Member = m.gossipAt, m.registerAt, true
	}
	return info
}
