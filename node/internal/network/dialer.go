package network

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/direct"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/outbound"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/pki"
)

// Connections to peers start here, and are opened by Options.Dial: directly, through NAT64 or to the proxy in
// outbound.proxy. Connections to backends are always direct.

// DialTimeout limits a direct connection attempt to one address, unless the caller allows more. An attempt through
// a proxy takes more round trips, and has proxyTimeout instead.
const DialTimeout, proxyTimeout = time.Second, 5 * time.Second

// maxReachTests limits the concurrent dials that test whether a member is reachable.
const maxReachTests = 16

// DialerConfig lists what a Dialer needs.
type DialerConfig struct {
	Loop     *core.Loop
	Self     *core.Self
	Events   *core.EventLog
	Log      *slog.Logger
	Alerts   *slog.Logger // Log, or the default logger if the program has set none
	Settings func() *config.Config

	// Connect opens a connection. If Resolve is nil, it receives host names unresolved.
	Connect transport.Dialer
	Resolve func(ctx context.Context, host string) ([]netip.Addr, error)

	// HasRoute reports whether Connect has a route to an address. If it is nil, Connect receives IPv4 addresses
	// untranslated even on a network with NAT64.
	HasRoute func(netip.Addr) bool

	// Hosts returns the IP addresses at which others can reach this host.
	Hosts func() []netip.Addr

	// Advertise updates the node's member record.
	Advertise core.Operation
}

// A Dialer opens a node's outgoing connections. It is safe for concurrent use.
type Dialer struct {
	DialerConfig
	names          *dnsCache
	untrustedNames *dnsCache                // names from joining nodes, so that they cannot displace the others
	backendNames   *dnsCache                // likewise separate, so that the names of peers cannot displace them
	reachTests     chan struct{}            // one value per test in flight
	registration   atomic.Pointer[[]string] // the result of TokenAddresses
	foreignSeed    rate.Sometimes           // limits the warnings about seed addresses
	logins         outbound.Backoff
	nat64          *outbound.NAT64

	// Owned by the event loop.
	addresses ownAddresses
	isolated  isolation
	warning   atomic.Pointer[isolation] // isolated as of its latest warning, for other goroutines; nil if there is none
}

// NewDialer returns a Dialer. It starts no goroutines.
func NewDialer(cfg DialerConfig) *Dialer {
	return &Dialer{
		DialerConfig: cfg, names: newDNSCache(cfg.Resolve), untrustedNames: newDNSCache(cfg.Resolve), backendNames: newDNSCache(cfg.Resolve),
		reachTests: make(chan struct{}, maxReachTests), foreignSeed: rate.Sometimes{Interval: 10 * time.Minute},
		nat64: outbound.NewNAT64(outbound.NAT64Config{HasRoute: cfg.HasRoute, Resolve: cfg.Resolve, Hosts: cfg.Hosts}),
	}
}

// Hooks watches the host's addresses and the results of calls.
func (d *Dialer) Hooks() core.Hooks {
	return core.Hooks{Before: d.checkAddresses, Called: d.recordCall}
}

// Close cancels the DNS lookups in progress.
func (d *Dialer) Close() {
	d.names.cancel()
	d.untrustedNames.cancel()
	d.backendNames.cancel()
	d.nat64.Close()
}

// Dial connects to host:port.
func (d *Dialer) Dial(ctx context.Context, address string) (net.Conn, error) {
	addresses, connect, err := d.route(ctx, address)
	if err != nil {
		return nil, err
	}
	return dialFirst(ctx, addresses, connect)
}

// route returns the addresses to try for host:port, and the dialer for them. A proxy receives a host
// name unresolved, because this node may be unable to resolve the name itself.
func (d *Dialer) route(ctx context.Context, address string) ([]string, transport.Dialer, error) {
	connect, proxied, err := d.connector(address)
	if proxied || err != nil {
		return []string{address}, connect, err
	}
	addresses, err := d.names.expand(ctx, address)
	return addresses, connect, err
}

// connector returns the dialer for host:port, and whether that uses a proxy. The proxy and the node
// itself are dialed directly.
//
// If the proxy fails, the dialer does not fall back to a direct connection, because the operator may have chosen
// the proxy to control where traffic goes.
func (d *Dialer) connector(address string) (_ transport.Dialer, proxied bool, err error) {
	proxyURL, err := outbound.Select(d.Settings().Outbound.Proxy, address)
	own := d.Self.MemberRecord()
	isSelf := own != nil && slices.Contains(own.Addresses, address)
	if proxyURL == nil || proxyURL.Host == address || isSelf {
		return d.connect, false, err
	}
	return func(ctx context.Context, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, max(proxyTimeout, direct.DialLimit(ctx)))
		defer cancel()
		return d.logins.Do(proxyURL, address, func() (net.Conn, error) { return outbound.Dial(ctx, d.Dial, proxyURL, address) })
	}, true, nil
}

// dialFirst returns the first connection to any of the addresses.
func dialFirst(ctx context.Context, addresses []string, dial transport.Dialer) (net.Conn, error) {
	if len(addresses) == 1 {
		return dial(ctx, addresses[0])
	}
	return transport.First(ctx, addresses, dial, func(c net.Conn) { _ = c.Close() })
}

// connect opens a connection to one address without a proxy, and through NAT64 if this host has no IPv4 route. An
// address with a host name gets a single attempt, which only ctx limits, because Connect has to look up the name.
func (d *Dialer) connect(ctx context.Context, address string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return d.Connect(ctx, address)
	}
	conn, err := d.connectIP(ctx, address)
	if ip := to.Addr().Unmap(); err != nil && d.nat64.Applies(ip, err) {
		return d.connectTranslated(ctx, netip.AddrPortFrom(ip, to.Port()), err)
	}
	return conn, err
}

// connectIP connects to an IP address and port. If the first attempt hangs, it starts a second one in parallel,
// because the kernel repeats a lost SYN only after [DialTimeout]. A longer time limit would slow down failover.
func (d *Dialer) connectIP(ctx context.Context, address string) (net.Conn, error) {
	deadline := time.Now().Add(max(DialTimeout, direct.DialLimit(ctx)))
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	conn, err := dialFirst(ctx, []string{address, address}, func(ctx context.Context, address string) (conn net.Conn, err error) {
		ctx, cancel := context.WithDeadline(ctx, deadline)
		defer cancel()
		if err = ctx.Err(); err == nil {
			conn, err = d.Connect(ctx, address)
		}
		if err != nil {
			fail(err) // ends the other attempt too, which would fail in the same way
		}
		return conn, err
	})
	if err != nil {
		return nil, context.Cause(ctx)
	}
	return conn, nil
}

// DialFor returns a dialer for addresses chosen by a node that connected from the host observed. It
// applies [Dialer.CheckAddress] to the addresses of a host name too, before it sends anything. It
// therefore never lets a proxy resolve the name.
func (d *Dialer) DialFor(observed string) transport.Dialer {
	return func(ctx context.Context, address string) (net.Conn, error) {
		addresses, err := d.untrustedNames.expand(ctx, address)
		if err != nil {
			return nil, err
		}

		return dialFirst(ctx, addresses, func(ctx context.Context, resolved string) (net.Conn, error) {
			connect, proxied, err := d.connector(address)
			// Without a resolver, the address still has its host name, which must not reach the proxy.
			if _, parseErr := netip.ParseAddrPort(resolved); proxied && parseErr != nil {
				err = &net.DNSError{Err: "Options.Resolve is not set", Name: address}
			}
			if err := cmp.Or(err, d.CheckAddress(resolved, observed)); err != nil {
				return nil, err
			}

			conn, err := connect(ctx, resolved)
			if err != nil {
				return nil, err
			}
			if err := d.CheckAddress(conn.RemoteAddr().String(), observed); err != nil { // Connect may have resolved the name
				_ = conn.Close()
				return nil, err
			}
			return conn, nil
		})
	}
}

// CheckAddress returns an error if this node must not dial address for another node, which connected from the
// host observed. Only a node on this host may name a loopback address, and only one on this link a link-local one.
// No node may name either kind inside a NAT64 address.
func (d *Dialer) CheckAddress(address, observed string) error {
	a, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil //nolint:nilerr // DialFor checks the addresses of a host name
	}
	to := a.Addr().Unmap()
	from, err := netip.ParseAddr(observed)
	switch {
	case to.IsUnspecified() || to.IsMulticast():
		return fmt.Errorf("address %s is not a unicast address", address)
	case d.nat64.Forbidden(to):
		return fmt.Errorf("refusing to dial NAT64 address %s, which stands for an IPv4 address that is not public", address)
	case to.IsLoopback() && (err != nil || !from.IsLoopback()):
		return fmt.Errorf("refusing to dial loopback address %s for a node that connected from %s", address, observed)
	case to.IsLinkLocalUnicast() && (err != nil || !from.IsLinkLocalUnicast()):
		return fmt.Errorf("refusing to dial link-local address %s for a node that connected from %s", address, observed)
	}
	return nil
}

// Reach dials an address at a member's request, and returns nil if that member answers there.
func (d *Dialer) Reach(ctx context.Context, from pki.ID, req gossip.ReachRequest) error {
	if req.Observed == "" && d.CheckAddress(req.Address, "") != nil {
		return transport.ErrBusy // a relayed caller may be on this host, so a refusal would mislead it
	}

	if !base.TrySend(d.reachTests, struct{}{}) {
		return transport.ErrBusy
	}
	defer func() { <-d.reachTests }()

	_, proxied, _ := d.connector(req.Address)
	limit := DialTimeout
	if proxied {
		limit = gossip.CallTimeout // the member waits a second longer
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	m := d.Self.Member()
	err := transport.Found(ctx, transport.PoolConfig{Source: d.Self, Registry: m.Registry, Dial: d.DialFor(req.Observed)}, req.Address, from)

	_, isDNSError := errors.AsType[*net.DNSError](err)
	// These failures say nothing about the member.
	proxyUnusable := proxied && (isDNSError || outbound.LoginFailed(err))
	if proxyUnusable || errors.Is(err, outbound.ErrDown) || errors.Is(err, outbound.ErrPrefixPending) {
		return transport.ErrBusy
	}
	if err != nil && d.Loop.Overloaded() {
		return transport.ErrBusy
	}
	return err
}

// DialRegistration connects to the registration port at an address. The DNS lookup has its own
// timeout.
func (d *Dialer) DialRegistration(ctx context.Context, address string, network pki.Pin) (*grpc.ClientConn, pki.CertificateClaims, error) {
	addresses, connect, err := d.route(ctx, address)
	if err != nil {
		return nil, pki.CertificateClaims{}, fmt.Errorf("%w: %w", transport.ErrUnreachable, err)
	}
	type acceptor struct {
		conn        *grpc.ClientConn
		certificate pki.CertificateClaims
	}
	found, err := transport.First(ctx, addresses, func(ctx context.Context, address string) (acceptor, error) {
		conn, cert, err := transport.DialRegistration(ctx, connect, address, network)
		return acceptor{conn, cert}, err
	}, func(a acceptor) { _ = a.conn.Close() })
	return found.conn, found.certificate, err
}
