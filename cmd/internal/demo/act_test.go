package demo

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/tui"
)

// stoppedDemo returns a demo with the given number of nodes, all of which have stopped.
func stoppedDemo(t *testing.T, nodes, regions int) *demo {
	t.Helper()
	d := &demo{net: newDemoNet(regions, 1), dir: "d"}
	for i := range nodes {
		n, err := local.StartWith(t.Context(), t.TempDir(), config.Default(), host.Options{})
		if err == nil {
			err = n.Stop()
		}
		if err != nil {
			t.Fatal(err)
		}
		d.nodes = append(d.nodes, &demoNode{name: fmt.Sprintf("node-%d", i+1), index: i, Running: n})
	}
	return d
}

// Every demo subcommand has a dashboard key that maps to the same command line, and the footer shows the keys.
func TestDemoKeysMatchSubcommands(t *testing.T) {
	d := stoppedDemo(t, 6, 3)
	keys := d.controls()
	for _, act := range demoActs {
		i := slices.IndexFunc(keys, func(c tui.Control) bool { return c.Key == act.key })
		if i < 0 || keys[i].Command("node-2") != "g2g demo "+act.verb+" node-2 --dir d" {
			t.Errorf("%s has no key, or its key maps to another command", act.verb)
		}
	}
	// Render one screen from a recording, and look for the keys in its footer.
	recording, err := tui.ReadRecording("well", func() (io.ReadCloser, error) {
		return os.Open("../../../tui/testdata/well.jsonl")
	})
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	options := tui.Options{Replay: recording, Out: &out, Theme: "none", AllowActions: true, Controls: keys}
	if err := tui.Batch(t.Context(), options, tui.Size{Width: 80, Height: 24}, 1); err != nil {
		t.Error(err)
	}
	for _, word := range []string{"X stop", "Z stall", "C cut", "H heal", "B restart", "O rotate", "? help"} {
		if !strings.Contains(out.String(), word) {
			t.Errorf("the footer has no %q:\n%s", word, out.String())
		}
	}
}

// Nodes in a region that is cut off still reach each other, and the region heals as a whole. An unknown target changes nothing.
func TestDemoTargets(t *testing.T) {
	d := stoppedDemo(t, 6, 3) // the regions hold the nodes 1 and 4, 2 and 5, and 3 and 6
	// press presses a dashboard key while the named node is selected.
	press := func(key, name string) error {
		t.Helper()
		keys := d.controls()
		i := slices.IndexFunc(keys, func(c tui.Control) bool { return c.Key == key })
		if i < 0 {
			t.Fatalf("no key %s", key)
		}
		return keys[i].Do(t.Context(), name)
	}
	// blockedPairs lists the node pairs whose traffic is blocked. "12" stands for node-1 and node-2.
	blockedPairs := func() string {
		var pairs []string
		for a := range d.nodes {
			for b := range a {
				if d.net.blocked(b, a) {
					pairs = append(pairs, fmt.Sprintf("%d%d", b+1, a+1))
				}
			}
		}
		return strings.Join(pairs, " ")
	}
	for _, c := range []struct{ key, name, want string }{
		{"K", "node-2", "12 23 24 15 35 45 26 56"},          // cut off node-2's region
		{"C", "node-6", "12 23 24 15 35 45 16 26 36 46 56"}, // also cut off node-6 alone
		{"H", "node-6", "12 23 24 15 35 45 26 56"},          // heal node-6
		{"H", "node-2", "12 23 24 15 35 45 26 56"},          // healing one node does not heal its region
		{"L", "node-1", ""},                                 // heal all
	} {
		if err := press(c.key, c.name); err != nil || blockedPairs() != c.want {
			t.Errorf("after %s %s, %v: held between %q, want %q", c.key, c.name, err, blockedPairs(), c.want)
		}
	}
	cut := demoActs[2]
	for _, target := range []string{"node-9", "region-0", "region-4", "region-x", ""} {
		err := d.act(t.Context(), cut, target)
		if !errors.Is(err, errNoTarget) || !strings.HasPrefix(err.Error(), "no node") || blockedPairs() != "" {
			t.Errorf("cut %q: %v, held between %q", target, err, blockedPairs())
		}
	}
	if err := press("Z", "node-1"); err == nil || err.Error() != "the node is not running" {
		t.Errorf("stalling a stopped node: got %v, want an error that it is not running", err)
	}
	// After the demo has ended, a cut fails and blocks nothing.
	d.over = true
	if press("C", "node-1") == nil || blockedPairs() != "" {
		t.Error("a demo that has ended still performs actions")
	}
}

// With two nodes in four regions, only the first two regions have a node and can be targets.
func TestRegionWithoutNodesIsNoTarget(t *testing.T) {
	d := stoppedDemo(t, 2, 4)
	if nodes, _, err := d.targets("region-2"); err != nil || len(nodes) != 1 {
		t.Errorf("region-2: got %d nodes and error %v, want one node", len(nodes), err)
	}
	if _, _, err := d.targets("region-3"); !errors.Is(err, errNoTarget) || !strings.HasSuffix(err.Error(), "region-1 to region-2") {
		t.Errorf("region-3: got error %v, want one that lists the two regions with nodes", err)
	}
}

func TestTargetsIgnoreCase(t *testing.T) {
	d := stoppedDemo(t, 2, 4)
	if nodes, _, err := d.targets("Node-2"); err != nil || len(nodes) != 1 || nodes[0].name != "node-2" {
		t.Errorf("got %d nodes and error %v, want node-2", len(nodes), err)
	}
}
