package integration

import (
	"encoding/json"
	"net"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// relayedSnapshot returns FakeSnapshot with node-b behind two relays: vm, which is in use and throttled, and one that is
// known only by its address. node-b provides the service files. The dead node-c also lists vm, and node-d has no relay.
func relayedSnapshot() *adminpb.Snapshot {
	s := clitest.FakeSnapshot()
	vm := &adminpb.Relay{Id: clitest.FakeID(7), Name: "vm", Addresses: []string{"192.0.2.7:7401"}, Throttled: true}
	unknown := &adminpb.Relay{Addresses: []string{"192.0.2.8:7401"}}
	s.Peers[0].Via, s.Peers[0].Relays = vm, []*adminpb.Relay{vm, unknown}
	s.Peers[0].ViaReason = "the peer uses an outbound proxy"
	s.Peers[0].DialFailures = []*adminpb.DialFailure{
		{Address: "192.0.2.2:7401", Error: "timed out", TimeMs: s.GetTimeMs() - 12_000},
		{Address: "192.0.2.8:7401", Error: "connection refused", Relayed: true},
	}
	s.Peers[0].Offers = []*adminpb.Offer{{Service: "files", Protocol: "tcp", Health: "unchecked"}}
	s.Peers[1].Relays = []*adminpb.Relay{vm}
	return s
}

// serveSnapshot serves a fake node that shows s and answers one ping, and returns its data directory.
func serveSnapshot(t *testing.T, s *adminpb.Snapshot) string {
	t.Helper()
	return clitest.ServeFake(t, &clitest.FakeNode{
		Shows: []*adminpb.Snapshot{s}, Trips: []*adminpb.PingResponse{{Seq: 1, RttUs: 500}},
	}).Dir
}

// Commands name the relay through which node-b is reached, and explain how to raise its rate limit. Runs of whitespace
// in the output are collapsed before it is compared.
func TestCommandsShowRelayedPeer(t *testing.T) {
	dir := serveSnapshot(t, relayedSnapshot())
	const advice = "on vm, run g2g config set relay.rate RATE"
	for command, want := range map[string][]string{
		"peers":              {" VIA ADDRESSES ", " vm 192.0.2.2:7401", " (vm) 192.0.2.3:7401", advice},
		"peers -o jsonl":     {`"via":"vm"`, `{"id":"","name":"192.0.2.8:7401",`, `"via":"","via_reason":"","relays":[]`},
		"peers --json":       {`"via_reason": "the peer uses an outbound proxy"`},
		"peers -o wide":      {" vm the peer uses an outbound proxy "},
		"catalog files":      {"unchecked - (throttled)", advice},
		"catalog --json":     {`"throttled": true`},
		"status":             {"raise relay.rate on vm", advice},
		"ping node-b":        {"1 of 1 answered through relay vm: min", advice},
		"ping node-b --json": {`"via": "vm"`},
		"why node-b --json":  {`"connection": { "via": "vm", "throttled": true`, `"relayed": true`, `"direct": false, "via_reason": "the peer uses`},
		"why node-b": {
			"via vm", advice, "relay vm at 192.0.2.7:7401 (throttled", "dial failed 192.0.2.2:7401, 12s ago: timed out",
			"dial failed relay 192.0.2.8:7401: connection refused", "not direct the peer uses an outbound proxy",
		},
	} {
		t.Run(command, func(t *testing.T) {
			got := run(t, "", nil, append(strings.Fields(command), "--dir", dir)...)
			clitest.WantContains(t, strings.Join(strings.Fields(got.out+got.err), " "), want...)
		})
	}
	if got := run(t, "", nil, "peers", "-f", "via:*", "-o", "name", "--dir", dir); got.out != "node-b\n" {
		t.Errorf("via:* lists %q, want only node-b", got.out)
	}
	if got := run(t, "", nil, "peers", "-f", "name:node-d", "--dir", dir); strings.Contains(got.out, "VIA") || got.err != "" {
		t.Errorf("a peer without relays: %s%s", got.out, got.err)
	}
}

// node-b has relays, but is an active peer with a direct connection. Commands must not show throttling or earlier dial
// failures.
func TestCommandsShowDirectPeerWithRelays(t *testing.T) {
	s := relayedSnapshot()
	s.Peers[0].Via, s.Peers[0].ViaReason, s.Peers[0].LatencyMs, s.Peers[0].Active = nil, "", nil, true
	dir := serveSnapshot(t, s)
	for command, c := range map[string]struct{ want, wrong string }{
		"peers":             {" direct 192.0.2.2:7401", "throttled"},
		"catalog files":     {"unchecked", "throttled"},
		"status":            {"peers", "relay.rate"},
		"ping node-b":       {"1 of 1 answered", "relay"},
		"why node-b":        {"path direct", "timed out"},
		"why node-b --json": {`"direct": true`, "timed out"},
	} {
		got := run(t, "", nil, append(strings.Fields(command), "--dir", dir)...)
		if text := strings.Join(strings.Fields(got.out+got.err), " "); !strings.Contains(text, c.want) || strings.Contains(text, c.wrong) {
			t.Errorf("g2g %s: want %q and no %q in: %s", command, c.want, c.wrong, text)
		}
	}
}

// That no relay is in use does not make a path direct. node-b is not active and has no RTT, so this node has never
// called it.
func TestPeerThatWasNeverCalledIsNotDirect(t *testing.T) {
	s := relayedSnapshot()
	s.Peers[0].Via, s.Peers[0].ViaReason, s.Peers[0].LatencyMs, s.Peers[0].Active = nil, "", nil, false
	clitest.WantContains(t, run(t, "", nil, "why", "node-b", "--json", "--dir", serveSnapshot(t, s)).out, `"direct": false`)
}

// g2g status shows whether the node uses relays or acts as one. Each key is the expected relay line, or "" for none.
func TestStatusShowsRelayRoles(t *testing.T) {
	relaying := func(rate, limit uint64) *adminpb.RelayStatus {
		return &adminpb.RelayStatus{Relaying: &adminpb.Relaying{Members: []string{"x", "y", "z"}, Connections: 12, Rate: rate, Limit: limit}}
	}
	for want, relay := range map[string]*adminpb.RelayStatus{
		"":                     {Use: []string{"auto"}, Pending: true},
		"looking for a relay":  {Use: []string{"auto"}, Pending: true, Needed: true},
		"reached through a, b": {Relays: []*adminpb.Relay{{Name: "a"}, {Name: "b"}}},
		"relays for 3 members: 12 connections, 80 of 256 KiB/s":     relaying(80<<10, 256<<10),
		"relays for 3 members: 12 connections, 0.5 of 16 MiB/s":     relaying(512<<10, 16<<20),
		"relays for 3 members: 12 connections, 80 KiB/s (no limit)": relaying(80<<10, 0),
	} {
		s := clitest.FakeSnapshot()
		s.Self.Relay = relay
		dir := serveSnapshot(t, s)
		got := ""
		for line := range strings.Lines(run(t, "", nil, "status", "--dir", dir).out) {
			if text, ok := strings.CutPrefix(line, "relay "); ok {
				got += strings.TrimSpace(text)
			}
		}
		if got != want {
			t.Errorf("relay line of status: got %q, want %q", got, want)
		}
		var view api.StatusView
		if err := json.Unmarshal([]byte(run(t, "", nil, "status", "--json", "--dir", dir).out), &view); err != nil {
			t.Fatal(err)
		}
		if len(view.Relay.Relays) != len(relay.GetRelays()) || view.Relaying.Rate != relay.GetRelaying().GetRate() {
			t.Errorf("%s: JSON has %+v and %+v", want, view.Relay, view.Relaying)
		}
	}
}

// A node that needs relays is joined through their registration ports. g2g nominate always issues the token, but warns
// if it may not work. Each case expects one of three warnings, or none.
func TestNominateChecksRelays(t *testing.T) {
	listen := func() net.Listener {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		return l
	}
	open, closed := listen(), listen()
	_ = closed.Close()
	through := func(listeners ...net.Listener) *adminpb.RelayStatus {
		r := &adminpb.RelayStatus{Needed: true}
		for _, l := range listeners {
			r.Relays = append(r.Relays, &adminpb.Relay{RegisterAddress: l.Addr().String()})
		}
		return r
	}
	const portClosed, noRelay, unstableAddress = "cannot connect to the registration port", "it has no relay", "stable DNS name"
	for name, c := range map[string]struct {
		relay       *adminpb.RelayStatus
		flags, want string
	}{
		"reachable":          {nil, "", ""},
		"one port is open":   {through(closed, open), "", ""},
		"no port is open":    {through(closed), "", portClosed},
		"explicit address":   {through(closed), "--at 192.0.2.1:7402", ""},
		"no relay":           {through(), "", noRelay},
		"standing":           {through(open), "--standing", unstableAddress},
		"standing with --at": {through(), "--standing --at 192.0.2.1:7402", ""},
	} {
		s := clitest.FakeSnapshot()
		s.Self.Relay = c.relay
		got := run(t, "", nil, append(strings.Fields("nominate "+c.flags), "--dir", serveSnapshot(t, s))...)
		for _, text := range []string{portClosed, noRelay, unstableAddress} {
			if strings.Contains(got.err, text) != (text == c.want) || got.code != 0 || got.out != "g2gs1_secret\n" {
				t.Errorf("%s: exit %d, %q; want %q", name, got.code, got.err, c.want)
			}
		}
	}
}
