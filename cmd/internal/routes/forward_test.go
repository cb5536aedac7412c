package routes

import (
	"net"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/node/config"
)

func TestNewForwardMustNotShareAPort(t *testing.T) {
	existing := []config.Rule{{Service: "redis", Address: "0.0.0.0:16379"}}
	// Some program accepts connections at every address except one.
	sharesPort := func(address string) bool { return address != "127.0.0.1:15432" }
	for address, wantRefused := range map[string]bool{
		"127.0.0.1:5432":  true,
		"127.0.0.1:6379":  true,
		"127.0.0.1:15432": false, // nothing listens there
		"127.0.0.1:16379": false, // the node listens there
		"unix:/run/db":    false,
	} {
		err := checkNewPorts(existing, []config.Rule{{Service: "db", Address: address}}, sharesPort)
		if refused := err != nil; refused != wantRefused {
			t.Errorf("a forward at %s: got error %v, want refused = %t", address, err, wantRefused)
		}
	}
}

func TestBoundAddressNamesAForwardOnPortZero(t *testing.T) {
	existing := []config.Rule{{Service: "db", Address: "127.0.0.1:0"}}
	bound := net.JoinHostPort("127.0.0.1", "40000") // nothing listens there
	running := []api.ForwardView{{Service: "db", Listen: bound}}
	for address, want := range map[string]string{bound: "127.0.0.1:0", "127.0.0.1:5432": "127.0.0.1:5432", "": ""} {
		if got := configuredAddress(address, []string{"db"}, existing, running); got != want {
			t.Errorf("%q: got %q, want %q", address, got, want)
		}
	}
}
