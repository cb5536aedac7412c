package tui

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// The link to a peer that has relays but is not active is "direct" only once the node has measured an RTT to it without a
// relay.
func TestLinkOfPassivePeerWithRelays(t *testing.T) {
	for want, latency := range map[string]*float64{"direct": proto.Float64(20), "on demand (not an active peer)": nil} {
		p := &adminpb.Peer{State: "alive", Relays: []*adminpb.Relay{{Name: "vm"}}, LatencyMs: latency}
		if got := linkOf(p).text; got != want+"; its relays: vm" {
			t.Errorf("the link is %q, want %q", got, want)
		}
	}
}

func TestClientIsNotConnectedOnDemand(t *testing.T) {
	if got, want := linkOf(&adminpb.Peer{State: "alive", Mode: "client"}).text, "not an active peer"; got != want {
		t.Errorf("the link is %q, want %q", got, want)
	}
}

// A peer behind a throttling relay has a "~" before its RTT, and the overview and the peer's services name the relay.
func TestRelayedPeer(t *testing.T) {
	m := liveModel(t, "late-and-dead", Size{120, 36})
	s := proto.Clone(m.snap.Snapshot).(*adminpb.Snapshot)
	s.TimeMs += 1000
	for _, p := range s.Peers {
		p.LatencyMs, p.Via = new(0.25), &adminpb.Relay{Name: "vm", Throttled: true}
	}
	s.Self.Findings = health.Diagnose(s, health.Local{})
	s.Self.Diagnosed = true
	m.Update(snapshotMsg{s})
	for _, want := range []string{"~0.25ms", "raise relay.rate on vm"} {
		if !strings.Contains(m.View(), want) {
			t.Errorf("no %q in\n%s", want, m.View())
		}
	}

	// A service that such a peer provides is throttled too.
	s.Peers[0].State = "alive"
	s.Peers[0].Offers = []*adminpb.Offer{{Service: "files", Protocol: "tcp", Health: "unchecked"}}
	services := newSnapshot(s).services
	svc := services[slices.IndexFunc(services, func(svc *service) bool { return svc.name == "files" })]
	if got := svc.status().text + ", " + providerRow(svc.providers[0]).cells[1].text; got != "▲ throttled, ▲ throttled by vm" {
		t.Errorf("a service behind the relay shows %q, want it throttled by vm", got)
	}
	// The archive stores snapshots after stripPeers, which must keep the relay.
	if got := rtt(stripPeers(s).GetPeers()[0]); got != "~0.25ms" {
		t.Errorf("a rewound snapshot shows the RTT %q, want ~0.25ms", got)
	}
	if got := rtt(&adminpb.Peer{Via: &adminpb.Relay{}}); got != "-" {
		t.Errorf("an unmeasured peer shows the RTT %q, want a dash", got)
	}
}
