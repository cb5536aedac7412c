package api

import (
	"slices"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
)

func TestParseConditionRefuses(t *testing.T) {
	for text, want := range map[string]string{
		"":                      `unknown condition ""`,
		"join":                  `unknown condition "join"`,
		"aliv>=1":               `unknown condition "aliv"`,
		"alive":                 `unknown condition "alive"`,
		"alive=4":               `invalid condition "alive=4": unknown operator "="`,
		"alive=>4":              `invalid condition "alive=>4": unknown operator "=>"`,
		"alive==-1":             `unknown condition "alive==-1"`,
		"alive==99999999999999": `invalid condition "alive==99999999999999": the number must not exceed 1000000`,
		"alive==1.5":            `unknown condition "alive==1.5"`,
		"ALIVE==1":              `unknown condition "ALIVE==1"`,
		"peer:":                 `invalid condition "peer:": expected peer:NAME=STATE`,
		"peer:x":                `invalid condition "peer:x": expected peer:NAME=STATE`,
		"peer:=alive":           `invalid condition "peer:=alive": expected peer:NAME=STATE`,
		"peer:x=":               `invalid condition "peer:x=": expected peer:NAME=STATE`,
		"peer:x=gone":           `unknown state "gone"`,
	} {
		_, err := ParseCondition(text)
		if err == nil || err.Error() != want {
			t.Errorf("ParseCondition(%q): error %v, want %q", text, err, want)
			continue
		}
		if f := cli.Explain(err); f.Code != cli.ExitUsage || !f.Usage {
			t.Errorf("ParseCondition(%q): code %d, usage %v: want a usage error", text, f.Code, f.Usage)
		}
	}
}

// Each case evaluates a condition against FakeSnapshot or a variant of it. There, node-b is alive, node-c is dead, and
// node-d is late and unreachable.
func TestConditionsAgainstASnapshot(t *testing.T) {
	p := SnapshotOf(clitest.FakeSnapshot())
	unjoined := p
	unjoined.Self.Network = ""
	converged := p
	converged.Self.Converged = true
	disagreeing := p
	disagreeing.Self.Disagree = []string{"node-d"}
	// node-b is in client mode here, so it counts as a client and not as alive.
	client := p
	client.Peers = slices.Clone(p.Peers)
	client.Peers[0].Mode = ModeClient
	client.Self.Status.Clients = 1
	for _, c := range []struct {
		text     string
		snapshot Snapshot
		met      bool
		seen     string
		who      []string
	}{
		{"joined", p, true, "in network " + p.Self.Network, nil},
		{"joined", unjoined, false, "not in a network", nil},
		{"converged", converged, true, "converged", nil},
		{"converged", disagreeing, false, "peers disagree about which nodes are alive", []string{"node-d"}},
		{"peers>=3", p, true, "3", nil},
		{"peers > 4", p, false, "3", nil},
		{"alive==1", p, true, "1", nil},
		{"alive==0", p, false, "1", []string{"node-b alive"}},
		{"alive==3", p, false, "1", []string{"node-c dead (silent)", "node-d late, unreachable"}},
		{"alive!=1", p, false, "1", []string{"node-b alive"}},
		{"late<=1", p, true, "1", nil},
		{"dead<1", p, false, "1", []string{"node-c dead (silent)"}},
		{"left==0", p, true, "0", nil},
		{"unreachable==1", p, true, "1", nil},
		{"alive==1", client, false, "0", []string{"node-c dead (silent)", "node-d late, unreachable"}},
		{"clients==1", client, true, "1", nil},
		{"clients>=1", p, false, "0", nil},
		{"peer:node-c=dead", p, true, "dead (silent)", nil},
		{"peer:node-d=unreachable", p, true, "late, unreachable", nil},
		{"peer:node-b=left", p, false, "alive", []string{"node-b"}},
		{"peer:node-x=alive", p, false, `no peer matches "node-x"`, nil},
		{"peer:" + clitest.FakeID(2)[:12] + "=alive", p, true, "alive", nil},
	} {
		cond, err := ParseCondition(c.text)
		if err != nil {
			t.Errorf("%s: %v", c.text, err)
			continue
		}
		o := cond.evaluate(c.snapshot)
		if o.Met != c.met || o.Seen != c.seen || !slices.Equal(o.Who, c.who) {
			t.Errorf("%s: met %v, seen %q, who %q; want %v, %q, %q", c.text, o.Met, o.Seen, o.Who, c.met, c.seen, c.who)
		}
	}
}

// The text of a parsed condition parses to the same condition, and evaluating it does not panic.
func FuzzParseCondition(f *testing.F) {
	for _, text := range []string{"joined", "replicated", "alive==4", "peer:a=dead", "peer:a=b=left", "late<0"} {
		f.Add(text)
	}
	p := SnapshotOf(clitest.FakeSnapshot())
	f.Fuzz(func(t *testing.T, text string) {
		c, err := ParseCondition(text)
		if err != nil {
			return
		}
		if again, err := ParseCondition(c.text); err != nil || again != c {
			t.Errorf("%q parses to %+v, its text to %+v, %v", text, c, again, err)
		}
		_ = c.evaluate(p)
	})
}
