package integration

import (
	"encoding/json"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// A surveyedNode knows of members beyond its view.
type surveyedNode struct {
	*clitest.FakeNode
	beyond []*adminpb.Peer
}

func (n surveyedNode) Members(_ *adminpb.MembersRequest, stream grpc.ServerStreamingServer[adminpb.MembersResponse]) error {
	return stream.Send(&adminpb.MembersResponse{Peers: n.beyond})
}

// Both checks that precede an upgrade stop it if the new release would refuse a member that the running node accepts.
func TestUpgradeChecksPreventALockOut(t *testing.T) {
	const old, previous, current = "v0.7.0", "v0.8.0", "v0.9.0-dev"
	peer := func(name, release, state string) []*adminpb.Peer {
		return []*adminpb.Peer{{Id: clitest.FakeID(2), Name: name, Release: release, State: state}}
	}
	alive, left, evicted := api.StateAlive, api.StateLeft, api.StateEvicted

	for name, c := range map[string]struct {
		release        string
		evicted        string // why the node itself is no member
		inView, beyond []*adminpb.Peer
		want           string // in the refusal; empty if the upgrade may proceed
	}{
		"old node alone":               {release: old},
		"old node with evicted peer":   {release: old, inView: peer("web", "", evicted)},
		"old node with peer":           {release: old, inView: peer("web", "", alive), want: upgradeFirst},
		"unnumbered node with peer":    {inView: peer("web", "", alive), want: upgradeFirst},
		"supported members":            {release: previous, inView: peer("web", previous, alive), beyond: peer("db", current, alive)},
		"old peer":                     {release: previous, inView: peer("web", "", alive), want: "before 0.8: web;"},
		"old peer that has left":       {release: previous, inView: peer("web", "", left), want: "before 0.8: web;"},
		"old member beyond the view":   {release: previous, inView: peer("web", previous, alive), beyond: peer("db", "", alive), want: "before 0.8: db;"},
		"old member evicted":           {release: previous, inView: peer("web", previous, alive), beyond: peer("db", "", evicted)},
		"evicted node":                 {release: previous, evicted: "by db", inView: peer("web", "", alive)},
		"node that already refuses it": {release: current, inView: peer("web", previous, alive), beyond: peer("db", "", alive)},
	} {
		t.Run(name, func(t *testing.T) {
			self := &adminpb.Self{Release: c.release, Evicted: c.evicted}
			node := surveyedNode{&clitest.FakeNode{Shows: []*adminpb.Snapshot{{Self: self, Peers: c.inView}}}, c.beyond}
			clitest.ServeAdmin(t, node.FakeNode, node)
			if err := clitest.WriteFile(node.Dir, config.FileName, "name = \"old\"\n"); err != nil {
				t.Fatal(err)
			}

			wantCode := cli.ExitDone
			if c.want != "" {
				wantCode = cli.ExitFailed
			}
			got := run(t, "", nil, "config", "check", "--dir", node.Dir)
			if said := strings.Join(strings.Fields(got.err), " "); got.code != wantCode || !strings.Contains(said, c.want) {
				t.Errorf("g2g config check: got %+v, want status %d and %q", got, wantCode, c.want)
			}

			var answer struct {
				Ready   bool
				Problem string
			}
			got = run(t, `{"format": 1}`, nil, "serve", "--check-restart", "--dir", node.Dir)
			if err := json.Unmarshal([]byte(got.out), &answer); err != nil {
				t.Fatalf("the check before a restart gave %+v: %v", got, err)
			}
			if answer.Ready != (c.want == "") || !strings.Contains(answer.Problem, c.want) {
				t.Errorf("the check before a restart: got %+v, want the problem %q", answer, c.want)
			}
		})
	}
}

// The steps of an upgrade run g2g config check on every node, including those that have only the default settings.
func TestConfigCheckNeedsAFileOnlyWithoutANode(t *testing.T) {
	dir := memberDir(t, pki.Server, 1)
	got := run(t, "", nil, "config", "check", "--dir", dir)
	if got.code != cli.ExitDone || !strings.Contains(got.err, "the default settings are valid") {
		t.Errorf("a node without a file: got %+v, want success", got)
	}

	if err := clitest.WriteFile(dir, store.LastConfigFile, "[relay]\noffer = false\n"); err != nil {
		t.Fatal(err)
	}
	wantFailure(t, run(t, "", nil, "config", "check", "--dir", dir), "relay.offer")
	wantFailure(t, run(t, "", nil, "config", "check", "--dir", t.TempDir()), "read configuration")
}
