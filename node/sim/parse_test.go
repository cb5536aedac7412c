package sim

import (
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// An invalid scenario yields no plans, and an error with the file name, the position if there is one, and the cause.
func TestScenarioErrors(t *testing.T) {
	for text, want := range map[string]string{
		"nodes":                            "f:1:7: expected a number",
		"nodes 0":                          `f:1:7: "0" is not an integer between 1 and 100000`,
		"nodes 5 6":                        `f:1:9: unexpected argument "6"`,
		"nodes 5\nnodes 6":                 `f:2:1: duplicate setting "nodes"`,
		"  length forever":                 `f:1:10: "forever" is not a duration between 1s and 48h0m0s`,
		"loss 101%":                        `f:1:6: "101%" is not a percentage between 0% and 100%`,
		"loss 3":                           `f:1:6: "3" is not a percentage between 0% and 100%`,
		"loss nan%":                        `f:1:6: "nan%" is not a percentage between 0% and 100%`,
		"speed 3":                          `f:1:1: unknown setting "speed"`,
		"region a 1\nregion a 2":           `f:2:8: duplicate region "a"`,
		"region a 0":                       "f: at least one region must have a weight greater than 0",
		"region a -1":                      `f:1:10: invalid weight "-1": must be between 0 and 1000000`,
		"token founder":                    `f:1:7: unexpected argument "founder"`,
		"at 1m kill oldest":                "f:1:19: expected a number",
		"at 1m kill oldest all":            `f:1:19: "all" is not an integer between 1 and 100000`,
		"at 1m join 101%":                  `f:1:12: "101%" is not a percentage between 0% and 100%`,
		"at 1m join 5 region x":            `f:1:21: unknown region "x"`,
		"at 1m join 5 over":                "f:1:19: expected a duration",
		"at 1m join 5 over 4m\nat 2m heal": "f: the simulation length (5m0s) must extend past the last scheduled event (at 5m0s)",
		"at 1m turnover 1s":                `f:1:16: "1s" is not a duration between 1m0s and 48h0m0s`,
		"rtt a x 1ms":                      `f:1:7: unknown region "x"`,
		"region x 1\nregion y 1":           "f: missing rtt between regions x and y",
		"at 1m":                            "f:1:7: expected an action",
		"at 1m sing all":                   `f:1:7: unknown action "sing"`,
		"at 1m kill":                       "f:1:12: expected a node selector",
		"at 1m kill -3":                    `f:1:12: invalid node selector "-3": expected a percentage, a count, all, oldest N or region NAME`,
		"at 1m kill region x":              `f:1:19: unknown region "x"`,
		"at 1m stop all every 3s":          "f:1:22: \"every\" must follow a \"for\" with a shorter duration",
		"at 1m stop all for 4s every 3s":   "f:1:29: \"every\" must follow a \"for\" with a shorter duration",
		"at 2m heal\nat 1m heal":           "f:2:4: actions must be in chronological order: 1m is listed after 2m0s",
		"at 1m heal\nnodes 3":              "f:2:1: settings must come before actions",
		"length 1m\nat 1m heal":            "f: the simulation length (1m0s) must extend past the last scheduled event (at 1m0s)",
		"each P":                           "f:1:1: \"each\" requires a name and 1 to 32 values",
		"each P 1\neach Q 2":               "f:2:1: only one \"each\" line is allowed",
		"each P 1 x\nnodes $P":             `f:2:7: "x" is not an integer between 1 and 100000`,
		"nodes $P":                         `f:1:7: "$P" is not an integer between 1 and 100000`,
		"nodes x # y\n\nloss x":            `f:1:7: "x" is not an integer between 1 and 100000` + "\n" + `f:3:6: "x" is not a percentage between 0% and 100%`,
		strings.Repeat("#", MaxScenario+1): "f: the scenario exceeds 65536 bytes",
	} {
		plans, err := Parse("f", text)
		if err == nil || plans != nil || err.Error() != want {
			t.Errorf("%.40q: got %v\nwant %s", text, err, want)
		}
	}
}

// A scenario yields one plan for each value of its "each" line, with its settings and actions. The RTT within a region
// is 1 ms unless the scenario sets it.
func TestScenarioIsRead(t *testing.T) {
	plans := testutil.Must(Parse("f", `
# one run for each
each P 10% 3
nodes 50   # few
region x 2
region y 1
rtt x y 80ms
rtt y y 2ms
at 1m stop $P for 3s every 4s
at 90s skew region y -5s 1%
`))
	if len(plans) != 2 || plans[0].Label != "P=10%" || plans[1].Label != "P=3" {
		t.Fatalf("got %+v, want the plans P=10%% and P=3", plans)
	}
	p := plans[1]
	if p.Nodes != 50 || p.RTT[0][1] != 80*time.Millisecond || p.RTT[1][0] != 80*time.Millisecond || p.RTT[1][1] != 2*time.Millisecond || p.RTT[0][0] != time.Millisecond {
		t.Errorf("got %+v, want 50 nodes and the scenario's RTTs", p)
	}
	stop := Action{At: time.Minute, Verb: "stop", Who: Selection{Count: 3, Region: -1}, Text: "stop 3 for 3s every 4s", For: 3 * time.Second, Every: 4 * time.Second}
	skew := Action{At: 90 * time.Second, Verb: "skew", Who: Selection{Region: 1}, Text: "skew region y -5s 1%", Offset: -5 * time.Second, Amount: 0.01}
	if p.Actions[0] != stop || p.Actions[1] != skew {
		t.Errorf("got actions %+v, want %+v and %+v", p.Actions, stop, skew)
	}
	if share := plans[0].Actions[0].Who.Share; share != 0.1 {
		t.Errorf("got share %v, want 0.1", share)
	}
}

func TestBuiltinScenariosAreValid(t *testing.T) {
	for _, s := range Builtin() {
		if _, err := Parse(s.Name, s.Text); err != nil || s.About == "" {
			t.Errorf("%s: %v", s.Name, err)
		}
	}
}

// Parse returns either plans or an error for any text, and never both or neither.
func FuzzScenario(f *testing.F) {
	for _, s := range Builtin() {
		f.Add(s.Text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		plans, err := Parse("f", text)
		if (err == nil) != (len(plans) > 0) {
			t.Errorf("got %d plans and error %v, want either plans or an error", len(plans), err)
		}
	})
}
