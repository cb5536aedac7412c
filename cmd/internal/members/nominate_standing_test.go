package members

import (
	"fmt"
	"slices"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/pki"
)

func TestRegisterAddressesIncludeRelays(t *testing.T) {
	s := api.StatusView{RegisterAddress: "[::]:7402"}
	s.Relay.Relays = []api.RelayView{{RegisterAddress: "a:1"}, {RegisterAddress: "b:1"}}
	if got := registerAddresses(s); !slices.Equal(got, []string{"a:1", "b:1"}) {
		t.Errorf("without own addresses: %v", got)
	}
	for i := range pki.MaxTokenAddresses {
		s.Advertised = append(s.Advertised, fmt.Sprintf("10.0.0.%d:7401", i+1))
	}
	got := registerAddresses(s)
	if len(got) != pki.MaxTokenAddresses || !slices.Equal(got[:4], []string{"10.0.0.1:7402", "a:1", "b:1", "10.0.0.2:7402"}) {
		t.Errorf("got %v", got)
	}
}
