package integration

import (
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// No command calls a forward unreachable while its open connection works. The test still fails, with the same cause.
func TestForwardWhoseOpenConnectionWorks(t *testing.T) {
	const message = "open connections work"
	s := clitest.FakeSnapshot()
	s.Self.Forwards = []*adminpb.ProxyRule{{Service: "db", Address: "127.0.0.1:1", Checks: []*adminpb.PathCheck{
		{Cause: string(health.CauseUnreachable), ProviderId: clitest.FakeID(2), ProviderName: "b", Message: message, OpenWorks: true},
	}}}
	fake := &clitest.FakeNode{Shows: []*adminpb.Snapshot{s}}
	clitest.ServeAdmin(t, fake, checkingNode{fake})
	for _, command := range []string{"why db", "status", "forward list"} {
		got := run(t, "", nil, append(strings.Fields(command), "--dir", fake.Dir)...)
		if !strings.Contains(got.out, message) {
			t.Errorf("g2g %s does not say %q:\n%s%s", command, message, got.out, got.err)
		}
		for _, wrong := range []string{"unreachable (b)", "fails at", "would fail"} {
			if strings.Contains(got.out+got.err, wrong) {
				t.Errorf("g2g %s says %q:\n%s%s", command, wrong, got.out, got.err)
			}
		}
	}
	got := run(t, "", nil, "why", "db", "-o", "json", "--dir", fake.Dir)
	clitest.WantContains(t, got.out, `"cause": "unreachable"`)
	clitest.WantContains(t, got.out, `"open_works": true`)
	if got.code != cli.ExitUnhealthy {
		t.Errorf("got exit %d, want %d", got.code, cli.ExitUnhealthy)
	}
}
