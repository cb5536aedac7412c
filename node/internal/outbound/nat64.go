package outbound

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/proto/reason"
)

const (
	// discoveryName has only IPv4 addresses, so a DNS64 server synthesizes its IPv6 ones. The final dot turns off the
	// resolver's search list.
	discoveryName = "ipv4only.arpa."

	lookupTimeout = 8 * time.Second  // allows for a dead first name server, for which a resolver waits five seconds
	prefixLife    = time.Minute      // from a lookup that found a prefix to the next
	failureLife   = 10 * time.Second // from any other lookup to the next
)

// ErrPrefixPending means that a dial ran out of time before the lookup of the prefix had ended.
var ErrPrefixPending = fmt.Errorf("%w, and DNS has not yet named a NAT64 gateway", reason.NoIPv4)

var (
	errNoGateway = fmt.Errorf("%w, and DNS names no NAT64 gateway", reason.NoIPv4)
	errNotGlobal = fmt.Errorf("%w, and its %w gateway is only for public addresses", reason.NoIPv4, reason.NAT64)

	// noRouteErrors are how Linux, macOS, the BSDs and Windows fail a dial for which they have no route or source address.
	noRouteErrors = []syscall.Errno{syscall.ENETUNREACH, syscall.EHOSTUNREACH, syscall.EADDRNOTAVAIL, syscall.EAFNOSUPPORT}

	// anywhere is an address for documentation (RFC 5737), which only a default route covers.
	anywhere = netip.AddrFrom4([4]byte{203, 0, 113, 1})
)

// NAT64Config lists what a NAT64 needs. If HasRoute or Resolve is nil, the NAT64 translates nothing.
type NAT64Config struct {
	HasRoute func(netip.Addr) bool // see [SystemHasRoute]
	Resolve  func(ctx context.Context, host string) ([]netip.Addr, error)
	Hosts    func() []netip.Addr // returns this host's addresses, which identify the network that it is on
}

// A NAT64 finds the IPv6 addresses that stand for IPv4 addresses. It is safe for concurrent use.
type NAT64 struct {
	config NAT64Config
	ctx    context.Context // parent of all lookups
	cancel context.CancelFunc

	mu      sync.Mutex
	network *network // nil until a dial has needed a prefix
}

// A network is what is known about NAT64 while the host keeps its addresses. The NAT64's lock guards the fields
// from prefixes on.
type network struct {
	hosts  []netip.Addr
	known  chan struct{} // closed when the first lookup has ended
	ctx    context.Context
	cancel context.CancelFunc

	prefixes  []netip.Prefix
	err       error // why there are no prefixes
	lookingUp bool
	expires   time.Time
}

// NewNAT64 returns a NAT64. It starts no goroutines.
func NewNAT64(cfg NAT64Config) *NAT64 {
	t := &NAT64{config: cfg}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

// Close cancels the lookup in progress.
func (t *NAT64) Close() { t.cancel() }

// SystemHasRoute reports whether this host has a route to an address. It sends no packet.
func SystemHasRoute(ip netip.Addr) bool {
	const discardPort = 9
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(ip, discardPort)))
	if err != nil {
		return !isNoRoute(err)
	}
	_ = conn.Close()
	return true
}

func isNoRoute(err error) bool {
	return slices.ContainsFunc(noRouteErrors, func(code syscall.Errno) bool { return base.IsErrno(err, code) })
}

// Applies reports whether a dial of ip has failed with dialErr because this host has only IPv6 routes. A router or a
// firewall can cause the same errors, so the routing table decides.
func (t *NAT64) Applies(ip netip.Addr, dialErr error) bool {
	c := t.config
	if c.HasRoute == nil || c.Resolve == nil || !translatable(ip) || !isNoRoute(dialErr) {
		return false
	}
	return !c.HasRoute(anywhere) && !c.HasRoute(ip) && slices.ContainsFunc(c.Hosts(), netip.Addr.Is6)
}

// Translate returns the IPv6 addresses to dial for an IPv4 address to which [NAT64.Applies]. It blocks only during
// the first lookup on a network, until ctx ends. Later lookups run in the background.
func (t *NAT64) Translate(ctx context.Context, ip netip.Addr) (translated []netip.Addr, err error) {
	n := t.refresh(t.config.Hosts())
	select {
	case <-n.known:
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", ErrPrefixPending, ctx.Err())
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(n.prefixes) == 0 {
		return nil, n.err
	}
	for _, prefix := range n.prefixes {
		if permits(prefix, ip) {
			translated = append(translated, embed(prefix, ip))
		}
	}
	if len(translated) == 0 {
		return nil, errNotGlobal
	}
	return translated, nil
}

// refresh returns the network on which this host has the given addresses, and starts a lookup if one is due.
func (t *NAT64) refresh(hosts []netip.Addr) *network {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.network
	if n == nil || !slices.Equal(n.hosts, hosts) {
		if n != nil {
			n.cancel()
		}
		n = &network{hosts: slices.Clone(hosts), known: make(chan struct{})}
		n.ctx, n.cancel = context.WithCancel(t.ctx)
		t.network = n
	}
	if !n.lookingUp && !time.Now().Before(n.expires) {
		n.lookingUp = true
		go t.lookUp(n)
	}
	return n
}

// lookUp discovers the prefixes of a network. While name servers fail, the earlier ones stay in use.
func (t *NAT64) lookUp(n *network) {
	ctx, cancel := context.WithTimeout(n.ctx, lookupTimeout)
	defer cancel()
	answer, err := t.config.Resolve(ctx, discoveryName)
	dnsErr, isDNS := errors.AsType[*net.DNSError](err)
	notFound := isDNS && dnsErr.IsNotFound

	t.mu.Lock()
	defer t.mu.Unlock()
	life := failureLife
	if err == nil || notFound {
		n.prefixes = prefixesIn(answer)
		n.err = errNoGateway
	} else {
		n.err = fmt.Errorf("%w, and cannot ask DNS for a NAT64 gateway: %s", reason.NoIPv4, err.Error())
	}
	if err == nil && len(n.prefixes) > 0 {
		life = prefixLife
	}
	n.expires = time.Now().Add(life)
	n.lookingUp = false
	if !base.IsClosed(n.known) {
		close(n.known)
	}
}

// prefixOf returns the prefix that contains ip, among the discovered ones and the well-known one.
func (t *NAT64) prefixOf(ip netip.Addr) (_ netip.Prefix, ok bool) {
	prefixes := []netip.Prefix{wellKnown}
	t.mu.Lock()
	if t.network != nil {
		prefixes = append(prefixes, t.network.prefixes...)
	}
	t.mu.Unlock()
	for _, prefix := range prefixes {
		if prefix.Contains(ip.WithZone("")) {
			return prefix, true
		}
	}
	return netip.Prefix{}, false
}

// Translated reports whether an IPv6 address is known to stand for an IPv4 address. It makes no lookup.
func (t *NAT64) Translated(ip netip.Addr) bool {
	_, ok := t.prefixOf(ip)
	return ok
}

// Forbidden reports whether an IPv6 address is known to stand for an IPv4 address that must not be translated, such as
// a loopback or link-local one. It makes no lookup.
func (t *NAT64) Forbidden(ip netip.Addr) bool {
	prefix, ok := t.prefixOf(ip)
	return ok && !permits(prefix, extract(prefix.Bits(), ip))
}

// Beside returns the address at which the gateway that carries a connection to remote reaches ip. It returns ip
// unchanged if no gateway carries that connection, or if ip cannot be translated.
func (t *NAT64) Beside(remote, ip netip.Addr) netip.Addr {
	if prefix, ok := t.prefixOf(remote); ok && permits(prefix, ip) {
		return embed(prefix, ip)
	}
	return ip
}
