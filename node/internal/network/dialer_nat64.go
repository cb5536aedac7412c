package network

import (
	"context"
	"fmt"
	"net"
	"net/netip"

	"github.com/g2g-net/g2g/node/internal/direct"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/proto/reason"
)

// connectTranslated connects to an IPv4 address through NAT64, after a dial of the address itself has failed with
// dialErr for lack of a route. Like the lookup of a name, that of the prefix does not count toward [DialTimeout].
//
// DNS64 translates only host names, whereas tokens and member records usually hold IP addresses. The IPv4 address
// is tried first so that hosts with an IPv4 route pay nothing.
func (d *Dialer) connectTranslated(ctx context.Context, to netip.AddrPort, dialErr error) (net.Conn, error) {
	translated, err := d.nat64.Translate(ctx, to.Addr())
	if err != nil {
		return nil, untranslated{dial: dialErr, cause: err}
	}
	addresses := lists.Map(translated, func(ip netip.Addr) string { return netip.AddrPortFrom(ip, to.Port()).String() })
	conn, err := dialFirst(ctx, addresses, d.connectIP)
	if err != nil {
		return nil, fmt.Errorf("dial %s through %w: %w", to, reason.NAT64, err)
	}
	return conn, nil
}

// untranslated is the error of a dial for which there is neither an IPv4 route nor an address through NAT64.
type untranslated struct{ dial, cause error }

func (e untranslated) Error() string { return e.dial.Error() + " (" + e.cause.Error() + ")" }

// Unwrap lists the cause first, so that a lookup that is still running counts as a timeout.
func (e untranslated) Unwrap() []error { return []error{e.cause, e.dial} }

// TranslateFrom extends dial to connections that go through NAT64: the new connection uses the same gateway as the one
// whose port it shares. It returns nil if dial is nil.
func (d *Dialer) TranslateFrom(dial direct.Dialer) direct.Dialer {
	if dial == nil {
		return nil
	}
	return func(ctx context.Context, from net.Conn, to netip.AddrPort) (net.Conn, error) {
		// The caller has checked that the address is public, which says nothing about an address that it embeds.
		if d.nat64.Translated(to.Addr()) {
			return nil, fmt.Errorf("refusing to dial NAT64 address %s for a direct connection", to)
		}
		remote, _ := netip.ParseAddrPort(from.RemoteAddr().String()) // no prefix contains the zero address
		return dial(ctx, from, netip.AddrPortFrom(d.nat64.Beside(remote.Addr(), to.Addr()), to.Port()))
	}
}
