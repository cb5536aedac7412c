package integration

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// reloads lists the settings that a reload applies, with a change to each and a check that it has taken effect. An
// empty entry is covered by the test named beside it.
var reloads = map[string]struct {
	change func(*config.Config)
	seen   func(f, n *testNode) bool // n is the reloaded node, and f is its peer
}{
	"name": {
		func(c *config.Config) { c.Name = "renamed" },
		func(f, n *testNode) bool { return f.peer(n.ID()).Name == "renamed" && n.Info().Name == "renamed" },
	},
	"services": {
		func(c *config.Config) { c.Seeds = []string{"mesh.example:7401"} },
		func(f, n *testNode) bool {
			list, err := n.parts.Dialer.Seeds(context.Background())
			return err == nil && len(list) == 1 && list[0].Origin == "config" && list[0].Visits > 0 && len(f.peer(n.ID()).Seeds) == 1
		},
	},
	"gossip.advertise": {
		func(c *config.Config) { c.Gossip.Advertise = []string{"outer.example:7401"} },
		func(f, n *testNode) bool {
			token := n.newToken(node.NominateRequest{})
			return slices.Equal(f.peer(n.ID()).Addresses, []string{"outer.example:7401"}) && strings.HasPrefix(token.Addresses[0], "outer.example:")
		},
	},
	"outbound.proxy": {
		func(c *config.Config) { c.Outbound.Proxy = "http://" + proxyAddress },
		func(f, n *testNode) bool {
			_, err := n.parts.Dialer.Dial(context.Background(), f.Info().Gossip)
			return err != nil && strings.Contains(err.Error(), "cannot connect to "+proxyAddress)
		},
	},
	"gossip.interval": {
		func(c *config.Config) { c.Gossip.Interval = 200 * time.Millisecond },
		func(f, n *testNode) bool { // five exchanges a second instead of one
			began := n.parts.Loop.Counts().Turns
			n.nw.advance(10 * time.Second)
			return n.parts.Loop.Counts().Turns-began > 10*8
		},
	},
	"tags":          {func(c *config.Config) { c.Tags = []string{"zone=eu"} }, func(f, n *testNode) bool { return slices.Equal(f.peer(n.ID()).Tags, []string{"zone=eu"}) }},
	"view.size":     {}, // TestLargerViews in node/sim
	"data.rate":     {}, // TestDataRate
	"data.capacity": {}, // TestChangingTheCapacity
	"dead.keep":     {}, // TestDeadPeersAreListedForDeadKeep
	"stop.timeout":  {}, // TestStopDrainsProxiedCalls
	"log.format":    {}, // TestReload, under cmd
	"log.level":     {},
	"proxy.memory":  {}, // TestClientThatNeverReads in cmd/e2e
	"route":         {}, // TestRulesAreAddedAndRemovedByReload
	"forward":       {},
	"on":            {}, // TestBroadcastsUnderRandomReloads in cmd/internal/serve
	"relay.direct":  {}, // TestDirectConnectionEnds
	"relay.offer":   {}, // TestRelayFailureKillsNoEdge
	"relay.rate":    {}, // TestSaturatedRelay
	"relay.use":     {}, // TestNamedRelays
}

// Every setting that is marked as live takes effect after a reload, and the next reload undoes it.
func TestReloadAppliesLiveSettings(t *testing.T) {
	testenv.Medium(t)
	parallel(t)
	for _, key := range config.Keys() {
		reload, listed := reloads[key.Path]
		if listed != key.Live {
			t.Errorf("%s: marked as live: %t, but listed in reloads: %t", key.Path, key.Live, listed)
		}
		if reload.change == nil {
			continue
		}
		t.Run(key.Path, func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				f := nw.startFounder()
				n := nw.joinServer(1, f)
				nw.waitForAlivePeers(10*time.Second, []*testNode{f, n}, 1)
				before := *n.parts.Self.MemberRecord()
				cfg := n.cfg
				reload.change(&cfg)
				n.reload(cfg)
				nw.waitFor(30*time.Second, "the setting takes effect", func() bool { return reload.seen(f, n) })
				n.reload(n.cfg) // back to the original settings
				nw.advance(2 * time.Second)
				after := f.peer(n.ID()).MemberRecord
				if after.Name != before.Name || !slices.Equal(after.Addresses, before.Addresses) || !slices.Equal(after.Seeds, before.Seeds) {
					t.Errorf("after undoing the change: got the member record %+v, want one like %+v", after, before)
				}
				if f.alivePeers() != 1 || n.alivePeers() != 1 {
					t.Errorf("the nodes see %d and %d alive peers, want 1 each", f.alivePeers(), n.alivePeers())
				}
				stopAll([]*testNode{f, n})
			})
		})
	}
}

// A configuration that is invalid, or too large for a member record, changes nothing. Settings that need a restart are
// not applied. A node that has not joined yet joins with its reloaded settings.
func TestReloadRefusals(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		before := *f.parts.Self.MemberRecord()
		wrong := f.cfg
		wrong.Name = "Not a name"
		expectErrorContains(t, f.Reload(context.Background(), wrong), `reload: name = "Not a name"`)
		large := f.cfg
		large.Name = "large"
		for i := range config.MaxSeeds {
			large.Seeds = append(large.Seeds, fmt.Sprintf("%sn%d.example:7401", strings.Repeat("a-label-that-is-rather-long.", 7), i))
		}
		expectErrorContains(t, f.Reload(context.Background(), large), "64 seed addresses use")
		nw.advance(2 * time.Second)
		if now := f.parts.Self.MemberRecord(); f.Info().Name != "n0" || now.Name != before.Name || len(now.Seeds) > 0 {
			t.Errorf("a refused configuration changed the member record: %+v", now)
		}
		if err := f.parts.Dialer.AddSeed(context.Background(), "added.example:7401"); err != nil {
			t.Error(err)
		}

		// Of these three changes, only that of the seed addresses is live.
		needsRestart := f.cfg
		needsRestart.Register.Listen = "10.0.0.1:0"
		needsRestart.Leaf.Life = time.Hour
		needsRestart.Seeds = []string{"mesh.example:7401"}
		f.reload(needsRestart)
		if got := f.parts.Self.MemberRecord().Seeds; !slices.Equal(got, []string{"added.example:7401", "mesh.example:7401"}) {
			t.Errorf("got seed addresses %v, want the added and the configured one", got)
		}
		if _, err := f.Rotate(context.Background(), false); err != nil {
			t.Error(err)
		}
		if cert := f.parts.Self.Certificate().Claims; cert.NotAfter.Sub(cert.NotBefore) < 24*time.Hour {
			t.Errorf("leaf.life took effect without a restart: the certificate lasts %s", cert.NotAfter.Sub(cert.NotBefore))
		}

		// A reload before the join.
		n := nw.startUnjoined(1)
		cfg := n.cfg
		cfg.Name = "renamed"
		n.reload(cfg)
		if _, err := n.Join(context.Background(), f.newToken(node.NominateRequest{}), ""); err != nil {
			t.Fatal(err)
		}
		nw.waitFor(5*time.Second, "the peer sees the new name", func() bool { p := f.peer(n.ID()); return p != nil && p.Name == "renamed" })
		stopAll([]*testNode{f, n})
	})
}

// Without Options.Reloader, g2g reload fails and g2g config view shows the program's live settings.
func TestEmbeddedNodeReportsSettingsButRefusesReload(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		cfg := f.cfg
		cfg.Name = "renamed"
		f.reload(cfg)
		api := f.adminClient()
		_, err := api.Reload(nw.t.Context(), &adminpb.ReloadRequest{})
		expectErrorContains(t, err, "does not support reloading")
		got := testutil.Must(api.Config(nw.t.Context(), &adminpb.ConfigRequest{}))
		want := &adminpb.Setting{Key: "name", Value: "renamed", Origin: "program", Live: true}
		isWanted := func(s *adminpb.Setting) bool { return proto.Equal(s, want) }
		if got.GetReloadable() || !slices.ContainsFunc(got.GetSettings(), isWanted) {
			t.Errorf("Config() = %+v, want it not reloadable and with %+v", got, want)
		}
	})
}
