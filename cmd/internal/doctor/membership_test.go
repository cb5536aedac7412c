package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// A node that its peers reject needs advice about its membership, not about ports or routes.
func TestDoctorExplainsRejectedNode(t *testing.T) {
	// Doctor prints these texts for a member that cannot reach its peers. They would mislead a node that is no
	// longer a member.
	networkAdvice := []string{"can connect", "gossip ports", "seed address", "g2g route add", "refusal detail"}
	for name, c := range map[string]struct {
		change       func(*adminpb.Snapshot)
		want, absent []string
	}{
		"evicted": {
			change: func(s *adminpb.Snapshot) { s.Self.Evicted = "evicted by the founder key" },
			want: []string{
				"problem membership the node is no longer a member of its network: evicted by the founder key",
				"g2g vouch " + clitest.FakeID(1),
				"problem peers peers reject this node",
			},
			absent: networkAdvice,
		},
		"expired": {
			change: func(s *adminpb.Snapshot) {
				s.Self.Evicted, s.Self.MemberUntil = "its membership ended", s.TimeMs/1000-1
			},
			want:   []string{"problem membership", "newer standing token"},
			absent: append([]string{"vouch"}, networkAdvice...),
		},
		"rejected by one peer but still a member": {
			change: func(*adminpb.Snapshot) {},
			want: append([]string{
				`1 "evicted" event in the last hour; most recent (peer node-b): refusal detail`,
				"ping to node-b failed: refused\none node does not accept the other as a member",
			}, networkAdvice...),
			absent: []string{"problem membership"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := clitest.FakeSnapshot()
			s.Self.Mode = api.ModeClient // keeps doctor from dialing the fixture's ports
			s.Self.Isolated = true
			s.Self.Forwards = []*adminpb.ProxyRule{{Service: "a.B"}}
			c.change(s)
			// The fake node is isolated. It has a seed address that fails, a peer that rejects its ping, a refusal
			// in its event log and a forward without a provider.
			fake := clitest.ServeFake(t, &clitest.FakeNode{
				Shows:    []*adminpb.Snapshot{s},
				Shared:   clitest.FakeSeeds(),
				Trips:    []*adminpb.PingResponse{{Error: "refused", NotMember: true}},
				EventLog: []*adminpb.Event{{Kind: "evicted", Severity: "error", Name: "node-b", Detail: "refusal detail"}},
			})
			if err := clitest.WriteFile(fake.Dir, config.FileName, ""); err != nil {
				t.Fatal(err)
			}
			d := &doctor{a: &cli.App{}, dir: fake.Dir}
			loaded, ok := d.config()
			d.node(t.Context(), loaded, ok)

			var got strings.Builder
			for _, f := range d.found {
				fmt.Fprintf(&got, "%s %s %s\n%s\n", f.Level, f.Check, f.What, f.Hint)
			}
			clitest.WantContains(t, got.String(), c.want...)
			for _, text := range c.absent {
				if strings.Contains(got.String(), text) {
					t.Errorf("unexpected %q in:\n%s", text, &got)
				}
			}
		})
	}
}
