package sim

import (
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

const emptyRegion = "region a 1\nregion x 0\nrtt a x 1ms\n"

// An action that can never select a node is an error in the scenario.
func TestEmptySelectionIsNotParsed(t *testing.T) {
	const zero = " at 1m0s selects no node: the percentage must be greater than 0"
	for text, want := range map[string]string{
		"at 1m kill 0%":                    `"kill 0%"` + zero,
		"at 1m stop oldest 0%":             `"stop oldest 0%"` + zero,
		"at 1m join 0%":                    `"join 0%"` + zero,
		"at 1m loss 5% 0%":                 `"loss 5% 0%"` + zero,
		"each P 5% 0%\nat 1m cut $P":       `"cut 0%"` + zero,
		"at 1s stop 1\nat 1m restart all":  `"restart all" at 1m0s selects no node: it must follow a kill or leave action`,
		"at 1s kill 1\nat 1m continue all": `"continue all" at 1m0s selects no node: it must follow a stop, block or stall action`,
		emptyRegion + "at 1m kill region x\nat 2m join 1 region x": `"kill region x" at 1m0s selects no node: ` +
			"region x has a share of 0, and no earlier action adds nodes to it",
	} {
		want = "f: the action " + want
		if _, err := Parse("f", text); err == nil || err.Error() != want {
			t.Errorf("%q: got %v\nwant %s", text, err, want)
		}
	}
}

// An action that finds no node when it runs ends the run.
func TestEmptySelectionEndsTheRun(t *testing.T) {
	for text, want := range map[string]string{
		"at 2s kill all\nat 3s stop 1\nat 3s kill 1":         `the action "stop 1" at 3s selects no node: no node is running`,
		"at 2s kill 1\nat 3s restart all\nat 4s restart all": `the action "restart all" at 4s selects no node: no node has been killed or has left`,
		"at 2s stop 1 for 1s\nat 4s continue all":            `the action "continue all" at 4s selects no node: no node is stopped, blocked or stalled`,
		"at 2s turnover 1h":                                  `the action "turnover 1h" at 2s selects no node: no node exists besides the first`,
		"each T 0s 2s\nat $T kill 1":                         `run T=0s: the action "kill 1" at 0s selects no node: no node is running`,
		emptyRegion + "at 1s join 1 region x\nat 2s kill region x\nat 3s leave region x": `the action "leave region x" at 3s ` +
			"selects no node: no node in region x is running",
	} {
		r, err := Run(t.Context(), plan("nodes 1\nstart 1s\nlength 5s\n"+text), 1, nil)
		if r != nil || err == nil || err.Error() != want {
			t.Errorf("%q: got %v\nwant %s", text, err, want)
		}
	}
}

// Every action of the built-in scenarios finds a node, even in a tiny network.
func TestBuiltinScenariosSelectNodes(t *testing.T) {
	testenv.Long(t)
	for _, s := range Builtin() {
		for _, p := range testutil.Must(Parse(s.Name, s.Text)) {
			p.Nodes = 3
			if _, err := Run(t.Context(), p, 1, nil); err != nil {
				t.Errorf("%s: %v", s.Name, err)
			}
		}
	}
}
