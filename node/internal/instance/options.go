package instance

import (
	"context"
	crand "crypto/rand"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"

	"google.golang.org/grpc"
	"google.golang.org/grpc/stats"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/direct"
	"github.com/g2g-net/g2g/node/internal/network"
	"github.com/g2g-net/g2g/node/internal/outbound"
	"github.com/g2g-net/g2g/node/internal/replication"
	"github.com/g2g-net/g2g/node/internal/restart"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/transport"
)

// Options connects a node to the program that runs it. All fields are optional.
type Options struct {
	// node.Options describes these.
	Token              string
	Found              string
	At                 string
	Renew              func() (string, error)
	Log                *slog.Logger
	Setup              func(*Instance) error
	Services           func(grpc.ServiceRegistrar)
	GRPCServer         func(*grpc.Server)
	Allow              map[string]config.AllowList
	UnaryInterceptors  []grpc.UnaryServerInterceptor
	StreamInterceptors []grpc.StreamServerInterceptor
	StatsHandler       stats.Handler
	Patient            bool
	Items              replication.Items
	NoAdmin            bool
	Version            string
	Reloader           admin.Reloader
	Listen             func(network, address string) (net.Listener, error)
	Dial               transport.Dialer
	Resolve            func(ctx context.Context, host string) ([]netip.Addr, error)

	// host.Options describes these.
	Program    restart.Program
	Standalone bool
	JoinOnly   bool
	Stalled    func() bool

	// Release is the version of g2g that the node reports to its peers.
	Release string

	// Unjoined lets Start succeed even if the node does not belong to a network. The node then waits to join one.
	Unjoined bool

	// Only tests set these.
	Random     io.Reader             // for keys and secrets; the default is crypto/rand
	Hosts      func() []netip.Addr   // replaces the addresses of the host's interfaces
	DialFrom   direct.Dialer         // gives a node with a custom Dial direct connections
	HasRoute   func(netip.Addr) bool // gives such a node NAT64
	NoResume   bool                  // connections end with their sockets, like those to a peer that serves no applications
	TableLimit int                   // lowers the capacity of the tables of revocation records and grants

	// Listeners gives a node with a custom Dial a table of TCP listeners. Only tests set it too.
	Listeners func([]netip.AddrPort) (sockets.Presence, netip.AddrPort)

	alerts     *slog.Logger // for the warnings that a program without a Log must still see
	customDial bool
	inherited  restart.Inheritance
}

// withDefaults returns a copy of o with defaults for the network and the source of randomness.
func (o Options) withDefaults() Options {
	if o.Listen == nil {
		o.Listen = o.listenOnHost
	}
	o.customDial = o.Dial != nil
	if !o.customDial {
		if o.Resolve == nil {
			o.Resolve = network.SystemResolver
		}
		o.Dial, o.DialFrom = direct.Dial, direct.DialFrom // network.Dialer applies the limits on dials to peers
		o.HasRoute = outbound.SystemHasRoute
		o.Listeners = sockets.TCPPresence
	}
	if o.Hosts == nil {
		o.Hosts = network.SystemHosts()
	}
	if o.Random == nil {
		o.Random = crand.Reader
	}
	return o
}

// listenOnHost is net.Listen with a warning if another program shares the port. It listens despite the warning, because
// otherwise the node could not start whenever that program had started first.
func (o Options) listenOnHost(network, address string) (net.Listener, error) {
	if sockets.SharesPort(address) {
		o.alerts.Warn("another program also listens on this port, so its clients may reach this node instead; change one of the ports",
			"address", address)
	}
	return net.Listen(network, address)
}

// newRand returns a generator that is seeded from o.Random.
func (o Options) newRand() (*rand.Rand, error) {
	var seed [32]byte
	if _, err := io.ReadFull(o.Random, seed[:]); err != nil {
		return nil, fmt.Errorf("seed random number generator: %w", err)
	}
	if binary.BigEndian.Uint64(seed[:]) == 0 {
		seed[0] = 1
	}
	return rand.New(rand.NewChaCha8(seed)), nil
}
