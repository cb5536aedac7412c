package integration

import (
	"context"
	"runtime"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// hostedNode reports whether it runs in g2g serve or is embedded in a program.
type hostedNode struct {
	clitest.FakeNode
	embedded bool
}

func (n *hostedNode) Config(context.Context, *adminpb.ConfigRequest) (*adminpb.ConfigResponse, error) {
	return &adminpb.ConfigResponse{Reloadable: !n.embedded}, nil
}

// restartStep returns what hints advise for a node that g2g serve runs with this release.
func restartStep() string {
	if runtime.GOOS == "windows" {
		return "restart the node"
	}
	return "run g2g restart"
}

func TestRestartCommandIsSuggestedOnlyWhereItWorks(t *testing.T) {
	for _, c := range []struct {
		version  string
		embedded bool
		want     string
	}{
		{version: "v0.8.0-dev+20270101.gabc", want: restartStep()},
		{version: "v0.10.0", want: restartStep()},
		{version: "v0.8.0", embedded: true, want: "restart the node"},
		{version: "v0.7.0", want: "restart the node"},
		{version: "(devel)", want: "restart the node"},
		{version: "", want: "restart the node"},
	} {
		node := &hostedNode{FakeNode: clitest.FakeNode{Shows: []*adminpb.Snapshot{clitest.FakePicture()}}, embedded: c.embedded}
		node.Shows[0].Self.Version = c.version
		clitest.ServeAdmin(t, &node.FakeNode, node)
		client, err := api.Dial(t.Context(), node.Dir)
		if err != nil {
			t.Fatal(err)
		}

		if got := client.RestartHint(t.Context(), ""); got != c.want {
			t.Errorf("version %q, embedded %t: got the hint %q, want %q", c.version, c.embedded, got, c.want)
		}
		client.Close()
	}
}
