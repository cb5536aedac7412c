package integration

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// pickyNode rejects every g2g.toml, like a 0.8 node that does not know one of the settings in it.
type pickyNode struct{ clitest.FakeNode }

func (*pickyNode) Config(context.Context, *adminpb.ConfigRequest) (*adminpb.ConfigResponse, error) {
	return &adminpb.ConfigResponse{Reloadable: true, Error: "unknown key"}, nil
}

func (*pickyNode) Reload(context.Context, *adminpb.ReloadRequest) (*adminpb.ReloadResponse, error) {
	return nil, errors.New("unknown key")
}

// A failing command suggests a restart, once, only if the running node is an earlier release than the command.
func TestRestartIsSuggestedOnlyForAnEarlierRelease(t *testing.T) {
	for version, earlier := range map[string]bool{"v0.8.0": true, "v0.8.0+20270101.gabc": true, cli.BuildVersion().Version: false, "v0.100.0": false} {
		node := &pickyNode{clitest.FakeNode{Shows: []*adminpb.Snapshot{clitest.FakeSnapshot()}}}
		node.Shows[0].Self.Release = version
		node.Shows[0].Self.Version = "shop 2" // a program that embeds a node reports its own version
		clitest.ServeAdmin(t, &node.FakeNode, node)
		check := func(command string, code int) {
			t.Helper()
			got := run(t, "", nil, append(strings.Fields(command), "--dir", node.Dir)...)
			if suggestions := strings.Count(got.err, "restart it with this version"); got.code != code || suggestions > 1 || (suggestions == 1) != earlier {
				t.Errorf("g2g %s on %s: exit %d (want %d), stderr %q", command, version, got.code, code, got.err)
			}
		}
		check("why echo", cli.ExitNobody)
		check("reload", cli.ExitFailed)
		check("data stat", cli.ExitFailed)
		check("config set relay.direct false", cli.ExitFailed)
		if _, err := os.Stat(filepath.Join(node.Dir, config.FileName)); err == nil {
			t.Errorf("%s: the rejected file was kept", version)
		}
		check("config set relay.direct false --no-reload", cli.ExitDone)

		got := run(t, "", nil, "data", "stat", "--dir", node.Dir) // FakeNode lacks DataStat
		if strings.Contains(got.err, "the running node does not support this command") != earlier {
			t.Errorf("g2g data stat on %s: got %q, want the missing method explained: %t", version, got.err, earlier)
		}
	}
}
