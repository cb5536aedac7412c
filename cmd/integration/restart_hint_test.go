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

// restartStep returns what hints advise for a node that g2g serve runs.
func restartStep() string {
	if runtime.GOOS == "windows" {
		return "restart the node"
	}
	return "run g2g restart"
}

func TestRestartCommandIsSuggestedOnlyWhereItWorks(t *testing.T) {
	for embedded, want := range map[bool]string{false: restartStep(), true: "restart the node"} {
		node := &hostedNode{embedded: embedded}
		clitest.ServeAdmin(t, &node.FakeNode, node)
		client, err := api.Dial(t.Context(), node.Dir)
		if err != nil {
			t.Fatal(err)
		}

		if got := client.RestartHint(t.Context(), ""); got != want {
			t.Errorf("embedded %t: got the hint %q, want %q", embedded, got, want)
		}
		client.Close()
	}
}
