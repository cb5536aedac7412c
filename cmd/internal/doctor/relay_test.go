package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/proto/health"
)

// Doctor lists the node's relays. It warns of relays on one host, of a node that
// needs a relay but has them disabled, and of a relay that is at capacity.
func TestRelays(t *testing.T) {
	relay := func(name string, addresses ...string) api.RelayView {
		return api.RelayView{Name: name, Addresses: addresses}
	}
	using := func(relays ...api.RelayView) api.StatusView {
		return api.StatusView{Relay: api.RelayUseView{Use: []string{"auto"}, Relays: relays}}
	}
	// a and b share only a container bridge's address, which does not put them on one host.
	a, b := relay("a", "192.0.2.1:7401", "172.17.0.1:7401"), relay("b", "192.0.2.2:7401", "172.17.0.1:7401")
	disabled := api.RelayUseView{Needed: true, WitnessName: "x"}
	for name, c := range map[string]struct {
		status api.StatusView
		want   string
	}{
		"no relays":  {using(), ""},
		"one relay":  {using(a), "ok: reached through a, the node's only relay\n"},
		"two relays": {using(a, b), "ok: reached through a, b\n"},
		"one host": {
			using(a, relay("c", "192.0.2.1:7501")),
			"ok: reached through a, c\nwarning: both relays are on host 192.0.2.1, so they can fail together\n",
		},
		"disabled": {
			api.StatusView{Relay: disabled}, "warning: x cannot connect to this node, which has no relay because relay.use is empty\n",
		},
		// The node's own diagnosis says that it is unreachable, so doctor does not repeat that.
		"already reported": {api.StatusView{Relay: disabled, Findings: []api.FindingView{{Kind: health.Unreachable}}}, ""},
		"full": {
			api.StatusView{Relaying: api.RelayingView{Members: []string{"x"}, Full: true}},
			"warning: this node relays for 1 member and accepts no more\n",
		},
	} {
		var d doctor
		d.relays(c.status)
		var got strings.Builder
		for _, f := range d.found {
			fmt.Fprintf(&got, "%s: %s\n", f.Level, f.What)
		}
		if got.String() != c.want {
			t.Errorf("%s: got %q, want %q", name, got.String(), c.want)
		}
	}
}

// If peers observe an address that the node does not advertise, doctor warns only if the node has no relay.
func TestAddressesBehindNAT(t *testing.T) {
	s := api.StatusView{Mode: api.ModeServer, Advertised: []string{"10.0.0.2:7401"}, Observed: []string{"192.0.2.7"}}
	for _, relays := range [][]api.RelayView{nil, {{Name: "a"}}} {
		var d doctor
		s.Relay.Relays = relays
		d.addresses(t.Context(), s)
		if warned := d.count(LevelWarning) > 0; warned != (relays == nil) {
			t.Errorf("with %d relays: got %+v, want a warning only without relays", len(relays), d.found)
		}
	}
}
