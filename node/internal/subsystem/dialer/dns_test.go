package dialer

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

// resolveMesh knows one host, unless *failure is set.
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
		n := newDNSCache(resolveMesh(&failure))
		defer n.cancel()
		check := func(host string, want bool) {
			t.Helper()
			time.Sleep(lookUpAgain)
			found, err := n.find(context.Background(), host)
			if want != (len(found) == 1) || want != (err == nil) {
				t.Errorf("find(%s) = %v, %v; want success: %t", host, found, err, want)
			}
		}
		check("mesh.example", true)
		check("other.example", false)
		failure = errors.New("server misbehaving")
		check("mesh.example", true)
		failure = &net.DNSError{Err: "no such host", IsNotFound: true}
		check("mesh.example", false)
		for i := range 2 * maxNames {
			_, _ = n.find(context.Background(), string(rune('a'+i)))
		}
		if len(n.known) > maxNames {
			t.Errorf("%d names are cached, want at most %d", len(n.known), maxNames)
		}
	})
}

// Joiners name more hosts than the cache holds. The node must still resolve its peers while name servers fail.
func TestJoinersDoNotDisplaceCachedNames(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var failure error
		d := New(Config{Resolve: resolveMesh(&failure)})
		defer d.Close()
		lookUp := func() {
			t.Helper()
			if found, err := d.names.expand(context.Background(), "mesh.example:7401"); len(found) != 1 {
				t.Errorf("expand returned %v, %v; want one address", found, err)
			}
		}
		lookUp()
		for i := range 2 * maxNames {
			_, _ = d.DialFor("10.0.0.9")(context.Background(), fmt.Sprintf("h%d.example:7402", i))
		}
		failure = errors.New("server misbehaving")
		lookUp()
	})
}
