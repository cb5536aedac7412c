package e2e

import (
	"net"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/testenv"
)

// A node advertises a dead address before its working one. Peers use the second: they list the node, call it, and find it again
// after they restart. The dead address is either a listener that never responds, or one whose packets a router drops.
func TestTwoAddresses(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	t.Run("silent listener", func(t *testing.T) {
		silent, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer silent.Close()
		sites := []*site{newSite(t, "a"), newSite(t, "b"), newSite(t, "c")}
		twoAddresses(t, sites, silent.Addr().String())
	})
	t.Run("dropped packets", func(t *testing.T) {
		l := newLab(t, 3)
		l.blackhole("10.99.0.0/16")
		twoAddresses(t, l.sites(), "10.99.0.1:7401")
	})
}

// twoAddresses has the last site advertise a dead address before its own.
func twoAddresses(t *testing.T, sites []*site, dead string) {
	t.Helper()
	network(t, sites)
	peer, both := sites[0], sites[2]
	good := both.snapshot().Self.Status.Advertised[0]
	both.stop()
	both.start("--advertise", dead, "--advertise", good)
	t.Logf("the network converged %s after the node's restart", await(t, sites, "alive==2").Round(time.Millisecond))
	checkAdvertised(t, both, dead, good)
	peer.stop()
	peer.start()
	t.Logf("the network converged %s after a peer's restart", await(t, sites, "alive==2").Round(time.Millisecond))
	for _, s := range sites[:2] {
		t.Logf("%s got a reply to its ping after %s", s.name, s.awaitPing(both.name))
	}
	await(t, sites[:2], "unreachable==0")
}
