package api

import (
	"slices"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
)

// Each filter selects among the peers of FakeSnapshot: node-b is alive, node-c is dead because it is silent, and node-d
// is late and unreachable. A peer must match all filters.
func TestFilter(t *testing.T) {
	peers := SnapshotOf(clitest.FakeSnapshot()).Peers
	peers[0].Serves, peers[1].Serves = []string{"a.B", "pkg.Search"}, []string{"pkg.Other"}
	for text, want := range map[string][]string{
		"serves:pkg.Search": {"node-b"},
		"serves:pkg.*":      {"node-b", "node-c"},
		"serves:Search":     nil,
		"state:alive":       {"node-b"},
		"state:dead":        {"node-c"},
		"state:left":        nil,
		"mode:server":       {"node-b", "node-c", "node-d"},
		"mode:client":       nil,
		"reason:silent":     {"node-c"},
		"unreachable:true":  {"node-d"},
		"unreachable:false": {"node-b", "node-c"},
		"name:node-c":       {"node-c"},
		"name:*-[cd]":       {"node-c", "node-d"},
	} {
		f, err := ParseFilter(text)
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		if got := names(SelectPeers(peers, []PeerFilter{f})); !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
	both := []PeerFilter{{"mode", ModeServer}, {Unreachable, "true"}}
	if got := names(SelectPeers(peers, both)); !slices.Equal(got, []string{"node-d"}) {
		t.Errorf("two filters: got %q, want only node-d", got)
	}
}

// An invalid filter is a usage error. Each want has the error and its hint, separated by a semicolon.
func TestFilterRefuses(t *testing.T) {
	for text, want := range map[string]string{
		"alive":        `invalid filter "alive": expected KEY:VALUE; try --filter state:alive`,
		"state:":       `invalid filter "state:": expected KEY:VALUE; try --filter state:alive`,
		"stat:alive":   `unknown filter key "stat"; did you mean state or tag?`,
		"state:deaf":   `unknown state "deaf"; did you mean dead?`,
		"mode:x":       `unknown mode "x"; valid values: server, client`,
		"name:[":       `filter "name:[": malformed pattern; `,
		"reason:quiet": `unknown reason "quiet"; valid values: stalled, silent`,
	} {
		_, err := ParseFilter(text)
		if f := cli.Explain(err); err == nil || f.Error()+"; "+f.Hint != want || f.Code != cli.ExitUsage {
			t.Errorf("%s: %q, code %d; want %q", text, f.Error()+"; "+f.Hint, f.Code, want)
		}
	}
}

func names(peers []PeerView) []string {
	var all []string
	for _, p := range peers {
		all = append(all, p.Name)
	}
	return all
}
