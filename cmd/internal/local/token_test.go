package local

import (
	"fmt"
	"net"
	"strings"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/proto/reason"
)

// The hint for a failed join mentions DNS only if a name could not be resolved.
func TestJoinHintNamesDNS(t *testing.T) {
	for cause, want := range map[error]bool{
		&net.DNSError{Err: "no such host", Name: "a.example"}:                       true,
		&net.DNSError{Err: "i/o timeout", Name: "a.example", Server: "[::1]:53"}:    true,
		&net.OpError{Op: "dial", Net: "tcp", Err: &net.DNSError{Name: "a.example"}}: true,
		&net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}:             false,
	} {
		hint := cli.Explain(JoinFailure(fmt.Errorf("join: %w: %w", node.ErrUnreachable, cause))).Hint
		if strings.Contains(hint, "DNS") != want {
			t.Errorf("%v: got hint %q, want it to mention DNS: %t", cause, hint, want)
		}
	}
}

func TestJoinAtOldReleaseAdvisesNoNewToken(t *testing.T) {
	hint := cli.Explain(JoinFailure(fmt.Errorf("join: %w: web %w", node.ErrRefused, reason.OldRelease))).Hint
	if !strings.Contains(hint, "the token was not used") {
		t.Errorf("got the hint %q, want one that says that the token was not used", hint)
	}
}
