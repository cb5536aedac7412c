package network

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// resolveMesh returns a resolver that knows only mesh.example. While *failure is set, every lookup fails with it.
func resolveMesh(failure *error) func(context.Context, string) ([]netip.Addr, error) {
	return func(_ context.Context, host string) ([]netip.Addr, error) {
		switch {
		case *failure != nil:
			return nil, *failure
		case host != "mesh.example":
			return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
		}
		return ips("10.0.0.1"), nil
	}
}

// While name servers fail, the last answer is used. A "no such host" answer discards it.
func TestDNSCacheSurvivesServerFailures(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var failure error
		cache := newDNSCache(resolveMesh(&failure))
		defer cache.cancel()
		wantResolves := func(host string, want bool) {
			t.Helper()
			time.Sleep(lookUpAgain) // so that find starts a new lookup
			found, err := cache.find(context.Background(), host)
			if want != (len(found) == 1) || want != (err == nil) {
				t.Errorf("find(%s) = %v, %v; want success: %t", host, found, err, want)
			}
		}
		wantResolves("mesh.example", true)
		wantResolves("other.example", false)
		failure = errors.New("server misbehaving")
		wantResolves("mesh.example", true)
		failure = &net.DNSError{Err: "no such host", IsNotFound: true}
		wantResolves("mesh.example", false)
		for i := range 2 * maxNames {
			// The cache stays bounded, however many names it is asked for.
			_, _ = cache.find(context.Background(), string(rune('a'+i)))
		}
		if len(cache.known) > maxNames {
			t.Errorf("%d names are cached, want at most %d", len(cache.known), maxNames)
		}
	})
}

// Joiners name more hosts than the cache holds. The node must still resolve its peers while name servers fail.
func TestJoinersDoNotDisplaceCachedNames(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var failure error
		d := NewDialer(DialerConfig{Resolve: resolveMesh(&failure)})
		defer d.Close()
		wantPeerResolves := func() {
			t.Helper()
			if found, err := d.names.expand(context.Background(), "mesh.example:7401"); len(found) != 1 {
				t.Errorf("expand returned %v, %v; want one address", found, err)
			}
		}
		wantPeerResolves()
		for i := range 2 * maxNames {
			_, _ = d.DialFor("10.0.0.9")(context.Background(), fmt.Sprintf("h%d.example:7402", i))
		}
		failure = errors.New("server misbehaving")
		wantPeerResolves()
	})
}
