package e2e

import (
	"net"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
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

// twoAddresses starts a network of three sites, and restarts the last one so that it advertises the address dead before its
// own. It checks that the other two still reach that site, also after one of them has restarted.
func twoAddresses(t *testing.T, sites []*site, dead string) {
	t.Helper()
	network(t, sites)
	peer, advertiser := sites[0], sites[2]
	working := advertiser.snapshot().Self.Status.Advertised[0]
	advertiser.stop()
	advertiser.start("--advertise", dead, "--advertise", working)
	took := await(t, sites, "alive==2")
	t.Logf("the network converged %s after the node's restart", took.Round(time.Millisecond))
	checkAdvertised(t, advertiser, dead, working)
	peer.stop()
	peer.start()
	took = await(t, sites, "alive==2")
	t.Logf("the network converged %s after a peer's restart", took.Round(time.Millisecond))
	for _, s := range sites[:2] {
		took = s.awaitPing(advertiser.name)
		t.Logf("%s got a reply to its ping after %s", s.name, took)
	}
	await(t, sites[:2], "unreachable==0")
}
