package health

import (
	"strings"
	"testing"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// wantText checks that the text or advice of every finding contains each of parts.
func wantText(t *testing.T, name string, findings []*adminpb.Finding, parts ...string) {
	t.Helper()
	for _, f := range findings {
		for _, part := range parts {
			if text := Text(f) + " | " + f.GetAdvice(); !strings.Contains(text, part) {
				t.Errorf("%s: no %q in %q", name, part, text)
			}
		}
	}
}

// A node without a relay is unreachable if no peer can connect to it. It only gets a warning if one peer cannot, or if a
// relay that it names is down.
func TestMissingRelay(t *testing.T) {
	auto, named := []string{"auto"}, []string{"vm"}
	const none = "no member offers to relay"
	for name, c := range map[string]struct {
		relay   *adminpb.RelayStatus
		inbound string // Local.InboundError: why no peer can connect
		want    []Kind
		text    []string // parts of the finding's text or advice
	}{
		"reachable":         {&adminpb.RelayStatus{Use: auto}, "", nil, nil},
		"one relay":         {&adminpb.RelayStatus{Use: auto, Needed: true, Relays: []*adminpb.Relay{{}}, Error: none}, "refused", nil, nil},
		"pending":           {&adminpb.RelayStatus{Use: auto, Needed: true, Pending: true}, "refused", nil, nil},
		"firewall intended": {&adminpb.RelayStatus{Needed: true}, "", nil, nil},
		"one peer fails": {
			&adminpb.RelayStatus{
				Use: auto, Needed: true, WitnessName: "p0", Error: none, Failures: []*adminpb.DialFailure{{Address: "a:1", Error: "timeout"}},
			},
			"", []Kind{NoRelay}, []string{"p0 cannot connect to it (a:1: timeout); " + none, "relay.offer"},
		},
		"named relay is down": {
			&adminpb.RelayStatus{Use: named, Error: "vm is dead"}, "", []Kind{NoRelay}, []string{"vm is dead", "members in relay.use"},
		},
		"all peers fail": {
			&adminpb.RelayStatus{Use: auto, Needed: true, Error: none}, "refused", []Kind{Unreachable}, []string{"refused; no relay: " + none},
		},
		"relays disabled": {
			&adminpb.RelayStatus{}, "refused", []Kind{Unreachable}, []string{"relay.use is empty", "g2g config set relay.use auto"},
		},
	} {
		s := network("alive")
		s.Self.Relay = c.relay
		findings := Diagnose(s, Local{InboundError: c.inbound})
		wantReady := len(c.want) == 0 || c.want[0] != Unreachable
		wantKinds(t, name, findings, wantReady, c.want...)
		wantText(t, name, findings, c.text...)
	}
}

// If every relay is down, the advice starts with that, and not with the node's own address.
func TestAdviceForARelayThatIsDown(t *testing.T) {
	s := network("alive", "left")
	s.Peers[1].OffersRelay = true
	s.Self.Relay = &adminpb.RelayStatus{Use: []string{"auto"}, Needed: true}
	findings := Diagnose(s, Local{})
	wantKinds(t, "a relay has left", findings, true, NoRelay)
	wantText(t, "a relay has left", findings, "| start the relay p1; if it runs at a new address", "g2g seeds add")

	s.Peers[0].OffersRelay = true
	wantText(t, "another relay runs", Diagnose(s, Local{}), "| check that")
}

// The finding names relay.rate and each throttling relay that this node is, uses or calls through. Other relays cause no
// finding.
func TestThrottlingNamesTheSettingAndTheNode(t *testing.T) {
	vm := &adminpb.Relay{Id: "1", Name: "vm", Throttled: true}
	// wantText joins the text and the advice with " | ", so " |" marks the end of the text.
	onVM := []string{"raise relay.rate on vm |", "on vm, run g2g config set relay.rate RATE"}
	for name, c := range map[string]struct {
		change func(*adminpb.Snapshot)
		text   []string // nil for no finding
	}{
		"relay": {func(s *adminpb.Snapshot) {
			s.Self.Relay.Relaying = &adminpb.Relaying{Throttled: true, Limit: 8 << 20}
			s.Peers[0].Via = &adminpb.Relay{Id: "self", Name: "me", Throttled: true}
		}, []string{"raise relay.rate on this node |", "on this node, run g2g config set relay.rate 32MiB"}},
		"relayed member": {func(s *adminpb.Snapshot) { s.Self.Relay.Relays = []*adminpb.Relay{{Name: "other"}, vm} }, onVM},
		"client-mode caller": {func(s *adminpb.Snapshot) {
			s.Self.Mode, s.Peers[0].Via, s.Peers[1].Via = "client", vm, vm
		}, onVM},
		"unknown relay": {func(s *adminpb.Snapshot) {
			s.Peers[0].Via, s.Peers[1].Via = vm, &adminpb.Relay{Addresses: []string{"a:1"}, Throttled: true}
		}, []string{"raise relay.rate on vm and a:1 |"}},
		"caller uses the other relay": {func(s *adminpb.Snapshot) {
			s.Peers[0].Relays, s.Peers[0].Via = []*adminpb.Relay{vm}, &adminpb.Relay{Name: "other"}
		}, nil},
		"the peer has left": {func(s *adminpb.Snapshot) { s.Peers[0].Via, s.Peers[0].State = vm, "left" }, nil},
	} {
		s := network("alive", "alive")
		s.Self.Id, s.Self.Relay = "self", &adminpb.RelayStatus{}
		c.change(s)
		var want []Kind
		if c.text != nil {
			want = []Kind{RelayThrottled}
		}
		findings := Diagnose(s, Local{})
		wantKinds(t, name, findings, true, want...)
		wantText(t, name, findings, c.text...)
	}
}
