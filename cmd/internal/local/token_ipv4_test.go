package local

import (
	"fmt"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node"
)

// The hint for a failed join mentions NAT64 only if the machine could dial no IPv4 address at all.
func TestJoinHintNamesNAT64(t *testing.T) {
	const noRoute = "dial tcp 192.0.2.7:7402: connect: network is unreachable (this machine has no IPv4 route, and "
	const refused = "dial 192.0.2.8:7402 through NAT64: connection refused"
	for cause, want := range map[string]bool{
		noRoute + "DNS names no NAT64 gateway)":                                             true,
		noRoute + "cannot ask DNS for a NAT64 gateway: lookup ipv4only.arpa.: i/o timeout)": true,
		noRoute + "its NAT64 gateway is only for public addresses)\n" + refused:             false,
		refused: false,
	} {
		hint := cli.Explain(JoinFailure(fmt.Errorf("join: %w: %s", node.ErrUnreachable, cause))).Hint
		if strings.Contains(hint, "NAT64") != want {
			t.Errorf("%s: got hint %q, want it to mention NAT64: %t", cause, hint, want)
		}
	}
}
