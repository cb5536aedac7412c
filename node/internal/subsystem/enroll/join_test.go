package enroll

import (
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/view"
)

func TestJoinerNoticesAnAcceptorWithoutItsPublicAddress(t *testing.T) {
	for _, c := range []struct {
		advertised, dialed, observed string
		warns                        bool
	}{
		{"10.0.0.2:7401", "198.51.100.1:7402", "", true},
		{"10.0.0.2:7401", "vm.example:7402", "203.0.113.1", true},
		{"10.0.0.2:7401", "vm.internal:7402", "10.0.0.3", false},
		{"vm.example:7401", "198.51.100.1:7402", "203.0.113.1", false},
	} {
		advice := acceptorAdvice(&view.Contact{Name: "vm", Addresses: []string{c.advertised}}, c.dialed, c.observed)
		if strings.Contains(advice, "set gossip.advertise on vm") != c.warns {
			t.Errorf("%+v: %q", c, advice)
		}
	}
}
