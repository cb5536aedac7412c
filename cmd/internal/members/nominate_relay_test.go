package members

import (
	"net"
	"testing"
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
