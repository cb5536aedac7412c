package admin

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// serverPeer returns a server-mode peer that supports all features. Offers says whether it offers to relay.
func serverPeer(id byte, name string, state view.State, offers bool, addresses ...string) gossip.Peer {
	return gossip.Peer{Entry: view.Entry{State: state, MemberRecord: &view.MemberRecord{
		ID: pki.ID{id}, Name: name, Mode: pki.Server, Addresses: addresses, OffersRelay: offers, Features: view.Features,
	}}}
}

// A snapshot identifies the relays of the peer "edge" by their addresses. Three other peers advertise the address v4,
// and the relay is "vm", the only one that is alive and offers to relay. The address own belongs to this node, ada.
func TestPeerRelays(t *testing.T) {
	w := newWorld(t)
	const own, v4, v6, unknown, edgeAt = "10.0.0.1:7401", "192.0.2.1:7401", "[2001:db8::1]:7401", "192.0.2.9:7401", "10.1.0.1:7401"
	relay := func(id, name string, throttled bool, addresses ...string) *adminpb.Relay {
		return &adminpb.Relay{Id: id, Name: name, Throttled: throttled, Addresses: addresses}
	}
	vm, ada := pki.ID{4}.String(), w.ada.ID().String()
	for name, c := range map[string]struct {
		listed  []view.Relay // in the edge's member record
		via     string       // the relay address of this node's connection to the edge
		want    []*adminpb.Relay
		wantVia *adminpb.Relay
	}{
		"no relays": {},
		"two addresses of one relay": {
			[]view.Relay{{Address: v4}, {Address: v6, Throttled: true}}, v4,
			[]*adminpb.Relay{relay(vm, "vm", true, v4, v6)}, relay(vm, "vm", true, v4),
		},
		"only the other relay is throttled": {
			[]view.Relay{{Address: v4, Throttled: true}, {Address: own}}, own,
			[]*adminpb.Relay{relay(vm, "vm", true, v4), relay(ada, "ada", false, own)}, relay(ada, "ada", false, own),
		},
		"unknown relays": {
			[]view.Relay{{Address: edgeAt}, {Address: unknown, Throttled: true}}, unknown,
			[]*adminpb.Relay{relay("", "", false, edgeAt), relay("", "", true, unknown)}, relay("", "", true, unknown),
		},
		"the connection outlasts the relay": {nil, v6, nil, relay(vm, "vm", false, v6)},
	} {
		t.Run(name, func(t *testing.T) {
			p := w.snapshot(t)
			edge := serverPeer(1, "edge", view.Alive, false, edgeAt)
			edge.Relays = c.listed
			p.Gossip.Peers = []gossip.Peer{
				edge, serverPeer(2, "neighbor", view.Alive, false, v4), serverPeer(3, "old-vm", view.Dead, true, v4),
				serverPeer(4, "vm", view.Alive, true, v4, v6),
			}
			p.Dials = map[pki.ID]core.Dials{edge.ID: {Via: c.via}}
			got := snapshotOf(p).GetPeers()[0] // the edge, which is first by name
			wantMessage(t, &adminpb.Peer{Relays: got.GetRelays(), Via: got.GetVia()}, &adminpb.Peer{Relays: c.want, Via: c.wantVia})
		})
	}
}

// A snapshot shows the relays that the node uses, and its own work as a relay.
func TestRelayStatus(t *testing.T) {
	const register = "b:2" // only reported, never bound
	p := newWorld(t).snapshot(t)
	p.Gossip.Peers = []gossip.Peer{serverPeer(1, "vm", view.Alive, true), serverPeer(2, "edge", view.Alive, false)}
	p.Gossip.Relay = gossip.RelayStatus{
		Use: []string{"auto"}, Needed: true, Witness: pki.ID{1}, WitnessName: "vm", Error: "no other relay",
		Failures: []gossip.DialFailure{{Address: "a:1", Error: "refused"}},
		Relays:   []gossip.Relay{{ID: pki.ID{1}, Name: "vm", Addresses: []string{"b:1"}, Register: register, Throttled: true, Since: noon}},
	}
	p.Relaying = core.Relaying{Edges: []pki.ID{{2}}, Connections: 1, Bytes: 2, Rate: 3, Limit: 4, Waited: time.Second, Throttled: true, Full: true}
	vm := pki.ID{1}.String()
	wantMessage(t, snapshotOf(p).GetSelf().GetRelay(), &adminpb.RelayStatus{
		Use: []string{"auto"}, Needed: true, Witness: vm, WitnessName: "vm", Error: "no other relay",
		Failures: []*adminpb.DialFailure{{Address: "a:1", Error: "refused"}},
		Relays: []*adminpb.Relay{
			{Id: vm, Name: "vm", Addresses: []string{"b:1"}, RegisterAddress: register, Throttled: true, SinceMs: noonMs},
		},
		Relaying: &adminpb.Relaying{
			Members: []string{"edge"}, Connections: 1, Bytes: 2, Rate: 3, Limit: 4, WaitedMs: 1000, Throttled: true, Full: true,
		},
	})

	// The setting relay.use = "none" is shown as an empty list.
	p.Gossip.Relay, p.Relaying = gossip.RelayStatus{Use: []string{"none"}}, core.Relaying{}
	wantMessage(t, snapshotOf(p).GetSelf().GetRelay(), &adminpb.RelayStatus{Relaying: &adminpb.Relaying{}})
}

func TestLongDialErrorStaysValidUTF8(t *testing.T) {
	got := dialFailureOf(core.DialFailure{Error: "x" + strings.Repeat("é", maxDialError)})
	if _, err := proto.Marshal(got); err != nil || len(got.GetError()) > maxDialError+3 {
		t.Errorf("got %d bytes and marshal error %v, want a truncated error that marshals", len(got.GetError()), err)
	}
}
