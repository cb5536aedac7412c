package outbound

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

var public = netip.MustParseAddr("192.0.2.33")

func addrs(texts ...string) (ips []netip.Addr) {
	for _, text := range texts {
		ips = append(ips, netip.MustParseAddr(text))
	}
	return ips
}

// The addresses are the examples in RFC 6052, section 2.4.
func TestEveryPrefixLength(t *testing.T) {
	for text, want := range map[string]string{
		"2001:db8::/32":         "2001:db8:c000:221::",
		"2001:db8:100::/40":     "2001:db8:1c0:2:21::",
		"2001:db8:122::/48":     "2001:db8:122:c000:2:2100::",
		"2001:db8:122:300::/56": "2001:db8:122:3c0:0:221::",
		"2001:db8:122:344::/64": "2001:db8:122:344:c0:2:2100:0",
		"2001:db8:122:344::/96": "2001:db8:122:344::c000:221",
		"64:ff9b::/96":          "64:ff9b::c000:221",
		"2001:db8:c000:aa::/96": "2001:db8:c000:aa::c000:221", // the prefix contains a marker
	} {
		prefix := netip.MustParsePrefix(text)
		if got := embed(prefix, public); got.String() != want || extract(prefix.Bits(), got) != public {
			t.Errorf("%s: got %s, want %s and its inverse", prefix, got, want)
		}
		answer := []netip.Addr{markers[0], embed(prefix, markers[0]), embed(prefix, markers[1])}
		if got := prefixesIn(answer); !slices.Equal(got, []netip.Prefix{prefix}) {
			t.Errorf("prefixes in %v: got %v, want %s", answer, got, prefix)
		}
	}
}

// A name server can forge the NAT64 prefix, so only the standard prefixes and global or unique local ones count, up to
// maxPrefixes. TLS still authenticates the peer.
func TestNameServerCannotChooseAnyPrefix(t *testing.T) {
	answer := addrs("::192.0.0.170", "::ffff:192.0.0.170", "fe80::192.0.0.170", "ff02::192.0.0.170", "0:0:c000:aa::",
		"64:ff9b:c000:aa::", "2001:db8::1", "192.0.0.170")
	if got := prefixesIn(answer); len(got) > 0 {
		t.Errorf("got the prefixes %v, want none", got)
	}
	many := addrs("fd01::192.0.0.170", "fd02::192.0.0.170", "fd03::192.0.0.170", "fd04::192.0.0.170")
	if got := prefixesIn(many); len(got) != maxPrefixes {
		t.Errorf("got the prefixes %v, want %d", got, maxPrefixes)
	}
}

func TestWhichAddressesAPrefixCarries(t *testing.T) {
	specific := netip.MustParsePrefix("2001:db8:64::/96")
	check := func(wantWellKnown, wantSpecific bool, texts ...string) {
		for _, ip := range addrs(texts...) {
			if permits(wellKnown, ip) != wantWellKnown || permits(specific, ip) != wantSpecific {
				t.Errorf("%s: want %t under the well-known prefix and %t under another", ip, wantWellKnown, wantSpecific)
			}
		}
	}
	check(true, true, "192.0.2.33")
	check(false, true, "10.0.0.1", "172.16.0.1", "192.168.0.1", "100.64.0.1", "198.18.0.1")
	check(false, false, "127.0.0.1", "169.254.0.1", "0.0.0.0", "0.0.0.1", "192.0.0.170", "224.0.0.1", "255.255.255.255", "2001:db8::1")
}

// A fakeHost has only IPv6 routes, and a name server that takes a second to answer.
type fakeHost struct {
	lookups atomic.Int32
	address string
	answer  atomic.Value // a string; if it is empty, the name server does not respond
}

func newFakeHost(t *testing.T, answer string) (*fakeHost, *NAT64) {
	h := &fakeHost{address: "2001:db8::2"}
	h.answer.Store(answer)
	translator := NewNAT64(NAT64Config{HasRoute: netip.Addr.Is6, Resolve: h.resolve, Hosts: func() []netip.Addr { return addrs(h.address) }})
	t.Cleanup(translator.Close)
	return h, translator
}

func (h *fakeHost) resolve(ctx context.Context, _ string) ([]netip.Addr, error) {
	h.lookups.Add(1)
	answer := h.answer.Load().(string)
	var answered <-chan time.Time
	if answer != "" {
		answered = time.After(time.Second)
	}
	select {
	case <-answered:
		return addrs(answer), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// expect checks the translation of public, which is empty if it must fail, and how long it takes on the virtual clock.
func expect(t *testing.T, translator *NAT64, when, want string, wantTime time.Duration) {
	t.Helper()
	began := time.Now()
	translated, err := translator.Translate(t.Context(), public)
	got := ""
	if err == nil {
		got = translated[0].String()
	}
	if took := time.Since(began); got != want || took != wantTime {
		t.Errorf("%s: got %q and %v after %v, want %q after %v", when, got, err, took, want, wantTime)
	}
}

func TestAppliesOnlyWithoutAnIPv4Route(t *testing.T) {
	h, translator := newFakeHost(t, "")
	const wsaAFNoSupport, wsaAddrNotAvail, wsaNetUnreach, wsaHostUnreach = 10047, 10049, 10051, 10065
	winsock := []syscall.Errno{wsaAFNoSupport, wsaAddrNotAvail, wsaNetUnreach, wsaHostUnreach}
	for _, code := range slices.Concat(noRouteErrors, winsock) {
		if !translator.Applies(public, &net.OpError{Op: "dial", Err: code}) {
			t.Errorf("error %d is not recognized", code)
		}
	}
	if translator.Applies(public, syscall.ECONNREFUSED) || translator.Applies(public, context.DeadlineExceeded) {
		t.Error("a dial that left the host is translated")
	}
	for name, hasRoute := range map[string]func(netip.Addr) bool{
		"a route to the address":       func(ip netip.Addr) bool { return ip == public },
		"a default route that bars it": func(ip netip.Addr) bool { return ip != public },
		"a custom dialer":              nil,
	} {
		config := translator.config
		config.HasRoute = hasRoute
		if NewNAT64(config).Applies(public, syscall.EHOSTUNREACH) {
			t.Errorf("a host with %s translates", name)
		}
	}
	h.address = "192.168.0.2"
	if translator.Applies(public, syscall.ENETUNREACH) {
		t.Error("a host without IPv6 translates")
	}
	if got := h.lookups.Load(); got > 0 {
		t.Errorf("got %d lookups, want none", got)
	}
}

func TestLoopbackHasARoute(t *testing.T) {
	if !SystemHasRoute(netip.MustParseAddr("127.0.0.1")) {
		t.Error("got no route to 127.0.0.1")
	}
}

func TestPrefixIsCachedForOneNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, translator := newFakeHost(t, "64:ff9b::192.0.0.170")
		var dials sync.WaitGroup
		for range 10 {
			dials.Go(func() { expect(t, translator, "at first", "64:ff9b::c000:221", time.Second) })
		}
		dials.Wait()
		expect(t, translator, "with a cached prefix", "64:ff9b::c000:221", 0)
		if got := h.lookups.Load(); got != 1 {
			t.Errorf("got %d lookups, want 1", got)
		}

		h.answer.Store("fd00:1::192.0.0.170")
		time.Sleep(prefixLife)
		expect(t, translator, "during a refresh", "64:ff9b::c000:221", 0)
		time.Sleep(2 * time.Second)
		expect(t, translator, "after a refresh", "fd00:1::c000:221", 0)

		h.answer.Store("")
		time.Sleep(prefixLife)
		expect(t, translator, "while the name server hangs", "fd00:1::c000:221", 0)
		time.Sleep(lookupTimeout + time.Second)
		expect(t, translator, "after it has failed", "fd00:1::c000:221", 0)

		h.address = "2001:db8:2::2"
		h.answer.Store("192.0.0.170")
		expect(t, translator, "on a network without NAT64", "", time.Second)
	})
}

func TestDeadNameServerDelaysOnlyTheFirstDials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, translator := newFakeHost(t, "")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := translator.Translate(ctx, public); !errors.Is(err, ErrPrefixPending) {
			t.Errorf("a dial with little time: got %v, want %v", err, ErrPrefixPending)
		}
		expect(t, translator, "during the first lookup", "", lookupTimeout-time.Second)
		for range 60 {
			time.Sleep(time.Second)
			expect(t, translator, "later", "", 0)
		}
		if got := h.lookups.Load(); got > 5 {
			t.Errorf("got %d lookups in a minute, want at most 5", got)
		}
	})
}
