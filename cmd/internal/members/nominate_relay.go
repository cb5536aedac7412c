package members

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// relayProbeTimeout is how long a relay's registration port has to accept a connection.
const relayProbeTimeout = time.Second

// checkTokenRelays warns if the node depends on relays in a way that may keep a new token from working.
func checkTokenRelays(ctx context.Context, a *cli.App, n api.Nomination) {
	if n.Standing && len(n.At) > 0 {
		return // the token does not depend on this node
	}

	p, err := api.Fetch(ctx, a)
	if err != nil {
		return // the token is valid regardless
	}

	r := p.Self.Status.Relay
	if r.Needed && len(r.Relays) == 0 {
		a.Warn("some peers cannot connect to this node and it has no relay, so joining with this token may fail; "+
			"issue the token on another member, or run g2g doctor%s", a.AtDir(a.DirFlag))
	}

	if len(r.Relays) == 0 || len(n.At) > 0 {
		return
	}

	// A relay that registers on its gossip port needs no probe, because the node is connected to that port.
	sharesPort := func(relay api.RelayView) bool { return slices.Contains(relay.Addresses, relay.RegisterAddress) }
	addresses := r.RegisterAddresses()
	// Without a route, the probe proves nothing: the node itself may reach its relays through NAT64.
	if slices.ContainsFunc(addresses, hasRoute) && !slices.ContainsFunc(r.Relays, sharesPort) && !anyAccepts(ctx, addresses) {
		a.Warn("cannot connect to the registration port of any of this node's relays (%s), so joining with this token "+
			"may fail; open that port, or pass another member's registration address with --at", strings.Join(addresses, ", "))
	}

	if n.Standing {
		a.Hint("the token contains the addresses of this node's current relays, which can change before it expires; " +
			"consider --at with a stable DNS name")
	}
}

// hasRoute reports whether this machine has a route to host:port, and assumes so for a name. It sends no packet.
func hasRoute(address string) bool {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return true
	}
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(to))
	if err != nil {
		return false
	}
	_ = conn.Close()
	return true
}

// anyAccepts reports whether any of the addresses accepts a TCP connection within relayProbeTimeout.
func anyAccepts(ctx context.Context, addresses []string) bool {
	ctx, cancel := context.WithTimeout(ctx, relayProbeTimeout)
	defer cancel()
	var accepted atomic.Bool
	var wg sync.WaitGroup
	for _, address := range addresses {
		wg.Go(func() {
			if conn, err := new(net.Dialer).DialContext(ctx, "tcp", address); err == nil {
				_ = conn.Close()
				accepted.Store(true)
				cancel()
			}
		})
	}
	wg.Wait()
	return accepted.Load()
}
