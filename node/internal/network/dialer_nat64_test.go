package network

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/proto/reason"
)

// An ipv6Host is a mock network without IPv4 routes, on which every IPv6 address refuses connections.
type ipv6Host struct {
	*Dialer
	settings config.Config
	names    map[string]string

	mu     sync.Mutex
	dialed []string // the IPv6 addresses
}

// newIPv6Host returns a host whose name server reveals a NAT64 prefix of 96 bits.
func newIPv6Host(t *testing.T, prefix string) *ipv6Host {
	h := &ipv6Host{settings: config.Default(), names: map[string]string{"ipv4only.arpa.": prefix + "192.0.0.170"}}
	h.Dialer = NewDialer(DialerConfig{
		Self: new(core.Self), Settings: func() *config.Config { return &h.settings },
		HasRoute: netip.Addr.Is6, Connect: h.refuse,
		Hosts: func() []netip.Addr { return []netip.Addr{netip.MustParseAddr("2001:db8::2")} },
		Resolve: func(_ context.Context, host string) ([]netip.Addr, error) {
			return []netip.Addr{netip.MustParseAddr(h.names[host])}, nil
		},
	})
	t.Cleanup(h.Close)
	return h
}

func (h *ipv6Host) refuse(_ context.Context, address string) (net.Conn, error) {
	if !strings.HasPrefix(address, "[") {
		return nil, syscall.ENETUNREACH
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dialed = append(h.dialed, address)
	return nil, syscall.ECONNREFUSED
}

// expectDials checks which IPv6 addresses were dialed since the last check.
func (h *ipv6Host) expectDials(t *testing.T, what string, want ...string) {
	t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	if got := slices.Compact(h.dialed); !slices.Equal(got, want) {
		t.Errorf("%s: dialed %v, want %v", what, got, want)
	}
	h.dialed = nil
}

func TestDialsGoThroughNAT64(t *testing.T) {
	h := newIPv6Host(t, "64:ff9b::")
	_, err := h.Dial(t.Context(), "192.0.2.33:7401")
	h.expectDials(t, "a public address", "[64:ff9b::c000:221]:7401")
	if want := "dial 192.0.2.33:7401 through NAT64: "; !strings.HasPrefix(err.Error(), want) { // commands match this text
		t.Errorf("got %q, want the prefix %q", err, want)
	}
	if got := reason.Of(err); got != reason.NAT64 {
		t.Errorf("%v: got the reason %q, want NAT64", err, string(got))
	}

	_, err = h.Dial(t.Context(), "10.0.0.1:7401")
	h.expectDials(t, "a private address")
	if !errors.Is(err, reason.NoIPv4) || !errors.Is(err, reason.NAT64) {
		t.Errorf("got %v, want the reasons NoIPv4 and NAT64", err)
	}
	if got := remedyFor(err); got != remedyIPv4 {
		t.Errorf("%v: got the advice %q, want %q", err, advice[got], advice[remedyIPv4])
	}

	h.settings.Outbound.Proxy = "http://192.0.2.1:3128"
	_, _ = h.Dial(t.Context(), "192.0.2.33:7401")
	h.expectDials(t, "a proxy", "[64:ff9b::c000:201]:3128")
}

// A peer cannot reach a loopback or link-local address by way of NAT64, whether it names the IPv4 address, the IPv6
// address that stands for it, or a host name for either. That holds even for a peer on this host.
func TestNAT64DoesNotBypassAddressChecks(t *testing.T) {
	for _, prefix := range []string{"64:ff9b::", "2001:db8:64::"} {
		h := newIPv6Host(t, prefix)
		_, _ = h.DialFor("192.0.2.9")(t.Context(), "192.0.2.33:7401")
		h.expectDials(t, "a public address", "["+prefix+"c000:221]:7401")
		for _, ip := range []string{"127.0.0.1", "169.254.0.1", "0.0.0.0", "224.0.0.1"} {
			h.names["a."+ip+".example"] = ip
			h.names["aaaa."+ip+".example"] = prefix + ip
			for _, host := range []string{ip, prefix + ip, "a." + ip + ".example", "aaaa." + ip + ".example"} {
				for _, observed := range []string{"192.0.2.9", "127.0.0.1", "169.254.0.9"} {
					_, _ = h.DialFor(observed)(t.Context(), net.JoinHostPort(host, "7401"))
					h.expectDials(t, host+" for "+observed)
				}
			}
		}
	}
}

// A connTo is a connection that has only a remote address.
type connTo struct {
	net.Conn
	remote string
}

func (c connTo) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(c.remote))
}

// The attempt at a direct connection uses the gateway of the relayed one. A peer cannot hide a private address in it.
func TestDirectConnectionsGoThroughNAT64(t *testing.T) {
	h := newIPv6Host(t, "2001:db8:64::")
	_, _ = h.Dial(t.Context(), "192.0.2.1:7401")
	const relay = "[2001:db8:64::c000:201]:7401"
	h.expectDials(t, "the relay", relay)
	dial := h.TranslateFrom(func(ctx context.Context, _ net.Conn, to netip.AddrPort) (net.Conn, error) {
		return h.refuse(ctx, to.String())
	})
	_, _ = dial(t.Context(), connTo{remote: relay}, netip.MustParseAddrPort("192.0.2.33:4000"))
	h.expectDials(t, "beside a translated connection", "[2001:db8:64::c000:221]:4000")
	_, _ = dial(t.Context(), connTo{remote: "192.0.2.1:7401"}, netip.MustParseAddrPort("192.0.2.33:4000"))
	h.expectDials(t, "beside an IPv4 connection")
	_, _ = dial(t.Context(), connTo{remote: relay}, netip.MustParseAddrPort("[2001:db8:64::10.0.0.1]:4000"))
	h.expectDials(t, "an embedded private address")
}
