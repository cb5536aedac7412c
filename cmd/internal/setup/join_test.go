package setup

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/proto/adminpb"
)

func TestKeepConfigDoesNotOverwrite(t *testing.T) {
	dir := t.TempDir()
	c := config.Default()
	c.Name, c.Gossip.Listen = "node-b", "127.0.0.1:0"
	if made, err := keepConfig(dir, config.Loaded{Config: c}); !made || err != nil {
		t.Fatalf("first keepConfig = %t, %v; want true, nil", made, err)
	}
	loaded, err := config.Load(dir, func(string) string { return "" }, nil)
	if err != nil || loaded.Config.Name != "node-b" || loaded.Config.Gossip.Listen != "127.0.0.1:0" {
		t.Errorf("loaded %+v (%v), want the saved name and address", loaded.Config, err)
	}
	c.Name = "other"
	if made, err := keepConfig(dir, config.Loaded{Config: c}); made || err != nil {
		t.Fatalf("second keepConfig = %t, %v; want false, nil", made, err)
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) != 1 {
		t.Errorf("the directory holds %v (%v), want one file", files, err)
	}
	if loaded, err := config.Load(dir, func(string) string { return "" }, nil); err != nil || loaded.Config.Name != "node-b" {
		t.Errorf("the file was overwritten: %+v, %v", loaded.Config, err)
	}
}

// If the accepting member cannot connect back, the hint mentions relays only if the node may use them.
func TestDialBackHint(t *testing.T) {
	const withoutRelays = "check the gossip port and --advertise"
	for name, c := range map[string]struct {
		environ []string
		running *adminpb.RelayStatus // what the running node reports; nil if the node is stopped
		want    string
	}{
		"default":           {nil, nil, "g2g serve will look for a relay"},
		"disabled":          {[]string{"G2G_RELAY_USE=none"}, nil, withoutRelays},
		"running":           {nil, &adminpb.RelayStatus{Use: []string{"auto"}}, "the node will look for a relay"},
		"running, disabled": {nil, &adminpb.RelayStatus{}, withoutRelays},
	} {
		t.Run(name, func(t *testing.T) {
			s := clitest.FakeSnapshot()
			s.Self.Relay = c.running
			var out bytes.Buffer
			a := cli.NewApp(strings.NewReader(""), &out, &out, c.environ)
			a.DirFlag = clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{s}}).Dir
			hintDialBack(t.Context(), a, api.JoinedView{Warning: "timeout", Running: c.running != nil}, joinOptions{dir: a.DirFlag})
			clitest.WantContains(t, out.String(), c.want)
		})
	}
}
