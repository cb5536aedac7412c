package members

import (
	"fmt"
	"net"
	"slices"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/pki"
)

// The warning about a closed registration port needs a route, so a host name and an address with a route must have one.
func TestHasRoute(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	for _, address := range []string{listener.Addr().String(), "relay.invalid:7402"} {
		if !hasRoute(address) {
			t.Errorf("hasRoute(%q) = false, want true", address)
		}
	}
}

func TestRegisterAddressesIncludeRelays(t *testing.T) {
	s := api.StatusView{RegisterAddress: "[::]:7402"}
	s.Relay.Relays = []api.RelayView{{RegisterAddress: "a:1"}, {RegisterAddress: "b:1"}}
	if got := registerAddresses(s, nil); !slices.Equal(got, []string{"a:1", "b:1"}) {
		t.Errorf("without own addresses: got %v, want those of the relays", got)
	}
	for i := range pki.MaxTokenAddresses {
		s.Advertised = append(s.Advertised, fmt.Sprintf("10.0.0.%d:7401", i+1))
	}
	got := registerAddresses(s, nil)
	if len(got) != pki.MaxTokenAddresses || !slices.Equal(got[:4], []string{"10.0.0.1:7402", "a:1", "b:1", "10.0.0.2:7402"}) {
		t.Errorf("got %v, want %d addresses, with the relays right after the first", got, pki.MaxTokenAddresses)
	}
}

// A registration port that is bound to a host of its own is named by that host. The advertised host appears as
// well only if gossip.advertise sets it.
func TestRegisterAddressesNameTheBoundHost(t *testing.T) {
	for _, c := range []struct {
		gossip, register, advertised string // the two listen addresses, and the advertised one
		configured                   bool   // whether gossip.advertise is set
		want                         string
	}{
		// The registration port has its own host.
		{"10.0.0.1:1", "10.0.0.2:2", "10.0.0.1:1", false, "[10.0.0.2:2]"},
		{"[::]:1", "[fd00::2]:2", "10.0.0.1:1", false, "[[fd00::2]:2]"},
		{"[::]:1", "[fe80::2%eth0]:2", "10.0.0.1:1", false, "[[fe80::2]:2]"},
		// It listens on all hosts, or on the host of the gossip port.
		{"10.0.0.1:1", "[::]:2", "10.0.0.1:1", false, "[10.0.0.1:2]"},
		{"10.0.0.1:1", ":2", "10.0.0.1:1", false, "[10.0.0.1:2]"},
		{"10.0.0.1:1", "10.0.0.1:2", "nat.example:9", true, "[nat.example:2]"},
		// It has its own host, and the advertised address is configured.
		{"[::]:1", "10.0.0.2:2", "nat.example:9", true, "[nat.example:2 10.0.0.2:2]"},
		{"[::]:1", "10.0.0.2:2", "10.0.0.2:1", true, "[10.0.0.2:2]"},
		// It is the gossip port, so the advertised port applies too.
		{"10.0.0.1:1", "10.0.0.1:1", "nat.example:9", true, "[nat.example:9]"},
	} {
		s := api.StatusView{GossipAddress: c.gossip, RegisterAddress: c.register, Advertised: []string{c.advertised}}
		advertise := api.SettingView{Key: "gossip.advertise"}
		if c.configured {
			advertise.Value = c.advertised
		}
		if got := fmt.Sprint(registerAddresses(s, []api.SettingView{advertise})); got != c.want {
			t.Errorf("%+v: got %s, want %s", c, got, c.want)
		}
	}
}
