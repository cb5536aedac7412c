package config

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/pki"
)

// The programs in these tests start with two slashes, which makes a path absolute on Windows too.

// Handlers can run for every kind of event except handler failures, which could cause a loop.
func TestHandlersKnowEveryKind(t *testing.T) {
	all := slices.DeleteFunc(gossip.Kinds(), func(k gossip.Kind) bool { return k == gossip.KindHandler })
	for _, k := range all {
		if !slices.Contains(kinds, string(k)) {
			t.Errorf("handlers do not accept the event kind %s", k)
		}
	}
	if len(kinds) != len(all) {
		t.Errorf("handlers accept %d event kinds, want %d", len(kinds), len(all))
	}
}

// [[on]] tables and inline tables yield the same handlers. Each matches only its own events, members, queries and
// broadcasts.
func TestHandlers(t *testing.T) {
	id := pki.ID{1}.String()
	file := "[[on]]\nevent = ['alive', 'dead']\nrun = ['//a b', '-c', 'x, \"$y\"']\ntimeout = '1m'\nfrom = ['" + id + "']\n[[on]]\nrun = ['//c']\nevent = ['query:load']\nfailure_output = true\n"
	inline := "on = [{event = ['alive', 'dead'], run = ['//a b', '-c', 'x, \"$y\"'], timeout = '1m', from = ['" + id + "']}, {run = ['//c'], event = ['query:load'], failure_output = true}]"
	want := []Handler{
		{Event: []string{"alive", "dead"}, Run: []string{"//a b", "-c", `x, "$y"`}, Timeout: time.Minute, From: []string{id}},
		{Event: []string{"query:load"}, Run: []string{"//c"}, Timeout: handlerTimeout, FailureOutput: true},
	}
	for _, text := range []string{file, inline} {
		layer, err := Parse([]byte(text), "f")
		if err != nil {
			t.Fatal(err)
		}
		c := layer.Apply(Default())
		if err := c.Validate(); !reflect.DeepEqual(c.On, want) || err != nil {
			t.Errorf("got handlers %+v, %v; want %+v", c.On, err, want)
		}
		checkRoundTrip(t, c)
	}
	if !want[0].Matches("dead", "", id) || want[0].Matches("dead", "", "x") || want[0].Matches("left", "", id) || !slices.Equal(want[1].Queries(), []string{"load"}) {
		t.Error("a handler matches the wrong event, member or query")
	}
	deploy := Handler{Event: []string{"broadcast:deploy"}, Allow: Allow(id)}
	if !deploy.Matches("broadcast", "deploy", id) || deploy.Matches("broadcast", "other", id) || !(Handler{Event: []string{"broadcast"}, Allow: Allow(id)}).Matches("broadcast", "other", id) {
		t.Error("a handler matches the wrong broadcasts")
	}
}

// A handler of member events matches every member without a list, and none with an empty one. Both survive a reload, the
// text form and the template.
func TestHandlerAllowList(t *testing.T) {
	id := pki.ID{1}.String()
	for list, want := range map[string][2]bool{ // whether it matches id, and another member
		"": {true, true}, "from = []": {false, false}, "allow = ['*']": {true, true}, "allow = []": {false, false},
		"from = ['" + id + "']": {true, false}, "allow = ['" + id + "']": {true, false},
	} {
		layer, err := Parse([]byte("[[on]]\nevent = ['dead']\nrun = ['//a']\n"+list), "f")
		if err != nil {
			t.Fatal(err)
		}
		c := throughText(Default().WithLive(layer.Apply(Default())))
		if got := [2]bool{c.On[0].Matches("dead", "", id), c.On[0].Matches("dead", "", pki.ID{2}.String())}; got != want {
			t.Errorf("%q matches %v, want %v", list, got, want)
		}
		checkRoundTrip(t, c)
	}
}

// A configuration with more query names than a node can register is refused. Otherwise a catch-all handler would answer
// in place of a restricted one.
func TestTooManyQueryNames(t *testing.T) {
	c := Default()
	c.On = []Handler{{Run: []string{"//a"}, Timeout: handlerTimeout}}
	for i := range fanout.MaxHandlers + 1 {
		c.On[0].Event = append(c.On[0].Event, fmt.Sprint("query:q", i))
		if err := c.Validate(); (err != nil) != (i == fanout.MaxHandlers) { // there are i+1 names
			t.Fatalf("%d names: got %v, want an error only beyond MaxHandlers", i+1, err)
		}
	}
}

// G2G_ON refuses the JSON form of a handler. Releases that do not know "allow" would ignore that key and run the
// handler for everyone.
func TestVariableCannotHoldAHandlerList(t *testing.T) {
	text := Handler{Event: []string{"dead"}, Run: []string{"//a"}, Timeout: handlerTimeout, Allow: Allow()}.text()
	if _, errs := environmentLayer(func(name string) string { return map[string]string{"G2G_ON": text}[name] }); len(errs) == 0 {
		t.Errorf("G2G_ON=%s was accepted", text)
	}
}

// Each of Serf's filters is valid, and selects the expected event kinds followed by the expected query names.
func TestSerfFilters(t *testing.T) {
	for filter, want := range map[string]string{
		"member-join": "alive", "member-leave": "left", "member-failed": "dead", "member-update": "tags",
		"member-reap": "forgotten", "user": "broadcast", "user:app:Deploy": "broadcast", "user:other": "",
		"query": "*", "query:disk_free": "disk_free", "*": "alive dead forgotten left broadcast tags *",
	} {
		h := Handler{Event: []string{filter}, Allow: Allow(AnyMember)}
		// Try every event kind. The broadcast is named app:Deploy.
		got := slices.DeleteFunc(slices.Clone(kinds), func(kind string) bool {
			return !h.Matches(kind, map[string]string{"broadcast": "app:Deploy"}[kind], "")
		})
		if got := strings.Join(append(got, h.Queries()...), " "); got != want || checkEvent(filter) != "" {
			t.Errorf("%s matches %q, want %q; %s", filter, got, want, checkEvent(filter))
		}
	}
}

// Each invalid [[on]] table is refused with a specific message of at most 200 bytes.
func TestHandlerErrors(t *testing.T) {
	for text, want := range map[string]string{
		"event = ['dead']":                                                             "f:1:3: on: missing key \"run\"; expected [[on]] tables, each with event and run",
		"event = 'dead'\nrun = ['/a']":                                                 `f:2:1: on.event: found a string; expected a list of strings such as ["..."]`,
		"event = ['dead']\nrun = ['/a']\ntimeout = 5":                                  "f:4:1: on.timeout: found an integer; expected a string",
		"event = ['dead']\nrun = ['/a']\ntimeout = 'x'":                                `f:4:1: on.timeout = "x": invalid duration; expected a value such as "30s"`,
		"event = ['dead']\nrun = ['/a']\nshell = 'x'":                                  `f:4:1: unknown key "on.shell"`,
		"event = []\nrun = ['/a']":                                                     "the event list is empty",
		"event = ['handler']\nrun = ['/a']":                                            `unknown event "handler"`,
		"event = ['gap']\nrun = ['/a']":                                                `unknown event "gap"`,
		"event = ['dead', 'dead']\nrun = ['/a']":                                       `"dead" is listed twice`,
		"event = ['broadcast:a b']\nrun = ['/a']":                                      `event "broadcast:a b": name "a b": must contain only letters, digits, hyphens, dots, underscores and colons`,
		"event = ['dead:a']\nrun = ['/a']":                                             `unknown event "dead:a"`,
		"event = ['*']\nrun = ['/a']\n[[on]]\nevent = ['query']\nrun = ['/b']":         "query:* already has a handler",
		"event = ['query:who']\nrun = ['/a']":                                          `"query:who" is reserved for built-in queries`,
		"event = ['dead']\nrun = ['a.sh']":                                             "run must start with an absolute path",
		"event = ['dead']\nrun = []":                                                   "run must start with an absolute path",
		"event = ['dead']\nrun = ['/a', \"a\\u0000\"]":                                 "run must not contain a NUL byte",
		"event = ['dead']\nrun = ['/a']\ntimeout = '999ms'":                            "timeout must be between 1s and 1h",
		"event = ['dead']\nrun = ['/a']\ntimeout = '61m'":                              "timeout must be between 1s and 1h",
		"event = ['dead']\nrun = ['/a']\nfrom = ['node-a']":                            `from entry "node-a" is not a full node ID; "g2g peers -o json" shows IDs`,
		"event = ['dead']\nrun = ['/a']\nallow = ['node-a']":                           `"g2g handler add --allow" accepts names`,
		"event = ['dead']\nrun = ['/a']\nallow = []\nfrom = []":                        "from and allow cannot be combined",
		"event = ['query:a']\nrun = ['/a']\n[[on]]\nevent = ['query:a']\nrun = ['/b']": "on[1]: query:a already has a handler",
	} {
		layer, err := Parse([]byte("[[on]]\n"+strings.ReplaceAll(text, "['/", "['//")), "f")
		if err == nil {
			err = layer.Apply(Default()).Validate()
		}
		if got := errorText(err); !strings.Contains(got, want) || len(got) > 200 {
			t.Errorf("%s:\ngot  %s\nwant %s", text, got, want)
		}
	}
}

// A tag that looks like an address is kept as written.
func TestTagsAreNotNormalizedAsAddresses(t *testing.T) {
	layer, err := Parse([]byte("tags = ['at=Some.Host.:07401']"), "f")
	if c := layer.Apply(Default()); err != nil || !slices.Equal(c.Tags, []string{"at=Some.Host.:07401"}) {
		t.Errorf("got tags %q, %v; want the tag unchanged", c.Tags, err)
	}
}

// Without a list, a handler runs for every member only if no member can trigger it at will.
func TestWhichHandlersNeedAList(t *testing.T) {
	needList := []string{"broadcast", "broadcast:a", "user", "user:a", "query", "query:a", "*"}
	for _, event := range slices.Concat(kinds, slices.Collect(maps.Keys(serfFilters)), needList) {
		want := Allow(AnyMember)
		if slices.Contains(needList, event) {
			want = AllowList{}
		}
		if got := (Handler{Event: []string{"roles", event}}).AllowList(); got != want {
			t.Errorf("%s: got the list %v, want %v", event, got, want)
		}
	}
}

func TestHandlerListInTheEnvironment(t *testing.T) {
	id := pki.ID{1}.String()
	for suffix, want := range map[string]AllowList{
		"": {}, "?allow=": Allow(), "?allow=*": Allow(AnyMember), "?allow=role:ops+" + id: Allow("role:ops", id),
	} {
		environment := map[string]string{"G2G_ON": "query:a=//a" + suffix}
		loaded, err := Load(t.TempDir(), func(name string) string { return environment[name] }, nil)
		if err != nil {
			t.Fatalf("%q: %v", suffix, err)
		}
		if h := loaded.Config.On[0]; h.AllowList() != want || h.Run[0] != "//a" {
			t.Errorf("%q: got %+v, want the program //a and the list %v", suffix, h, want)
		}
	}
}
