package config

import (
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// edit applies a change to the contents of a file. The change "KEY VALUE..." sets a key, and "KEY" alone unsets it.
func edit(file, change string) (string, Loaded, error) {
	words := strings.Split(change, " ")
	e, err := Unset(words[0])
	if len(words) > 1 {
		e, err = Set(words[0], words[1:]...)
	}
	if err != nil {
		return "", Loaded{}, err
	}
	data, loaded, err := e.Apply([]byte(file), "f")
	return string(data), loaded, err
}

// An edit sets or removes one setting, and keeps the file's comments, indentation and line endings. A change without a
// value unsets the key.
func TestEdit(t *testing.T) {
	for _, c := range []struct{ file, change, want string }{
		{"", "log.level debug", "log.level = \"debug\"\n"},
		{"name = 'a'", "view.size 300", "name = 'a'\nview.size = 300\n"},
		{"[log]\n  level = 'warn' # why\n", "log.level debug", "[log]\n  level = \"debug\" # why\n"},
		{"[log]\n  level = 'warn' # why\n", "log.level", "[log]\n  # why\n"},
		{"[log]\r\n#level = \"info\"\r\n", "log.level warn", "[log]\r\n#level = \"info\"\r\nlevel = \"warn\"\r\n"},
		{"# about log\n[log]\n", "tags a=1,b=2 c=\"", "tags = [\"a=1\", \"b=2\", \"c=\\\"\"]\n# about log\n[log]\n"},
		{"tags = [\n'a=1', # why\n]\n", "tags ", "#tags = [\n#'a=1', # why\n#]\ntags = []\n"},
		{"tags = [\n#name = 'x'\n]\n", "name a", "tags = [\n#name = 'x'\n]\nname = \"a\"\n"},
		{"[gossip]\n[register]\n#listen = 1\n", "gossip.listen :1", "[gossip]\nlisten = \":1\"\n[register]\n#listen = 1\n"},
		{"log.level = 7\n", "log.level warn", "log.level = \"warn\"\n"},
		{"name = 'a'\n", "log.level", "name = 'a'\n"},
	} {
		if got, _, err := edit(c.file, c.change); got != c.want || err != nil {
			t.Errorf("%q in %q: got %q, %v; want %q", c.change, c.file, got, err, c.want)
		}
	}
}

// An edit fails with an explanation if the key or value is invalid, or if the file cannot be edited or would be
// invalid.
func TestEditErrors(t *testing.T) {
	for _, c := range []struct{ file, change, want string }{
		{"", "level debug", `unknown key "level", did you mean "log.level"?`},
		{"", "log.level loud", "valid values: debug, info"},
		{"", "name a b", "expected one value"},
		{"", "route a.B=127.0.0.1:1", "with g2g route add"},
		{"", "on dead=/a", "with g2g handler add"},
		{"", "register.listen 0.0.0.0:7401", "port conflicts with gossip.listen"},
		{"log = {level = 'warn'}\n", "log.level", "f:1: log is not a [log] table"},
		{"[log]\nlevl = 1\n", "name a", `f:2:1: unknown key "log.levl"`},
		{"[log\n", "name a", "f:1:"},
		{strings.Repeat("#", MaxFileSize), "name a", "file is larger than"},
	} {
		if _, _, err := edit(c.file, c.change); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: got %v, want %q", c.change, err, c.want)
		}
	}
}

// Each edit of a generated file changes exactly one setting, and unsetting them all restores the file.
func TestEditsAreIndependentAndReversible(t *testing.T) {
	start := Default()
	start.Name, start.Routes = "alpha", []Rule{{Service: "a.B", Address: "127.0.0.1:3"}}
	checkEdits(t, string(Template(start)), start)
	start.Routes = nil
	checkEdits(t, string(Template(start)), start)
	checkEdits(t, longFile(t), start)
}

// longFile returns the file that version 0.3 generates, which has tables and shows every setting.
func longFile(t *testing.T) string {
	t.Helper()
	data, err := os.ReadFile("testdata/long.toml")
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// A setting that the generated file does not show is inserted after the last commented-out one, log.format.
func TestUncommonSettingGoesAfterTheOthers(t *testing.T) {
	got, _, err := edit(string(Template(Default())), "dead.keep 1h")
	if err != nil || !strings.Contains(got, "#log.format = \"text\"\ndead.keep = \"1h\"\n\n") {
		t.Errorf("want dead.keep after the last commented setting, got error %v and:\n%s", err, got)
	}
}

// checkEdits applies random edits to a file and checks the settings after each. It then unsets them all, and expects the
// original file.
func checkEdits(t *testing.T, original string, start Config) {
	t.Helper()
	changes := []string{
		"services a:1 b:2", "seeds c:3", "tags a=#", "gossip.listen :1", "register.listen :2", "data.rate 1MiB", "dead.keep 30s",
		"stale.strict true", "order.strict true", "view.size 300", "log.level warn", "log.level debug", "log.format json",
	}
	random := rand.New(rand.NewPCG(1, 2))
	file, want := original, start
	apply := func(change string) {
		words := strings.Split(change, " ")
		k, _ := lookUp(words[0])
		texts := words[1:]
		if len(texts) == 0 {
			texts = k.texts(start)
		}
		edited, loaded, err := edit(file, change)
		if err != nil || k.assign(&want, texts) != nil || !reflect.DeepEqual(loaded.Config, want) {
			t.Fatalf("%q: got %+v, %v; want %+v", change, loaded.Config, err, want)
		}
		file = edited
	}
	for range 100 {
		change := changes[random.IntN(len(changes))]
		// A third of the edits unset the key.
		if random.IntN(3) == 0 {
			change = strings.Fields(change)[0]
		}
		apply(change)
	}
	for _, change := range changes {
		apply(strings.Fields(change)[0])
	}
	if file != original {
		t.Errorf("the file was not restored:\n%s", file)
	}
}

// When an allow list of several lines is edited, the entries that stay keep their lines and comments.
func TestAllowListKeepsItsComments(t *testing.T) {
	// In the cases, A, B and C stand for node IDs, and @ for a time after an ID.
	expand := strings.NewReplacer("A", pki.ID{1}.String(), "B", pki.ID{2}.String(), "C", pki.ID{3}.String(), "@", "@2026-01-02T15:04:05Z").Replace
	const table = "[[on]]\nevent = ['dead']\nrun = ['//a']\n" // this path is absolute on Windows too
	// list is the statement before the edit, entries is the new allow list, and want is the statement afterward.
	for _, c := range []struct{ list, entries, want string }{
		{"allow = [ # who\n\t# staff\n\t'A', # ann\n\n\t'B' # bob [x]\n] # end\n", "B C",
			"allow = [ # who\n\t# staff\n\n\t\"B\", # bob [x]\n\t\"C\",\n] # end\n"},
		{"from = ['A', # ann\n  'B']\n", "A@ B C", "allow = [\"A@\", # ann\n  \"B\",\n  \"C\",\n  ]\n"},
		{"allow = [\n  'A', 'B' # both\n  ,'*',\n]\n", "B", "allow = [\n  \"B\", # both\n]\n"},
		{"allow = [\n  'A', # ann\n]\n", "", "allow = [\n]\n"},
	} {
		h := Handler{Event: []string{"dead"}, Run: []string{"//a"}, Timeout: handlerTimeout, Allow: Allow(strings.Fields(expand(c.entries))...)}
		e, err := EditHandler(0, &h)
		if err != nil {
			t.Fatal(err)
		}
		got, loaded, err := e.Apply([]byte(table+expand(c.list)), "f")
		if err != nil || string(got) != table+expand(c.want) || !reflect.DeepEqual(loaded.Config.On, []Handler{h}) {
			t.Errorf("%q: got %q, %v; want %q", c.list, got, err, table+expand(c.want))
		}
	}
}

// randomRule returns a valid route or forward for the named service, with random options.
func randomRule(random *rand.Rand, kind RuleKind, name string) Rule {
	p := Rule{Service: name, Address: "127.0.0.1:0"}
	p.Allow = []AllowList{{}, Allow(), Allow("*"), Allow(someID, otherID)}[random.IntN(4)]
	if p.Allow.IsSet() && random.IntN(2) == 0 {
		p.Protocol = ProtocolTCP
	} else if random.IntN(2) == 0 {
		p.Balance = BalanceConnection
	}
	if kind == Route {
		p.Address, p.ProxyProtocol, p.NoHealthCheck = "[::1]:9", p.TCP() && random.IntN(2) == 0, random.IntN(2) == 0
	} else {
		p.Service += []string{"", "?allow=x", "?zone=eu&protocol=h2"}[random.IntN(3)]
		p.Pick, p.Wait = []string{"", PickOrder}[random.IntN(2)], random.IntN(2) == 0
	}
	return p
}

// After any series of edits, the file holds exactly the expected rules and all of its comments. The
// rules also survive the environment and the template.
func TestEditRules(t *testing.T) {
	testenv.Long(t)
	random := rand.New(rand.NewPCG(1, 2))
	for _, original := range []string{"", string(Template(Default())), longFile(t), "# first\r\n[log]\r\nlevel = 'warn' # last\r\n"} {
		data, want := []byte(original), map[RuleKind][]Rule{}
		for range 200 {
			// Each edit removes the rule for one of four services, and two times out of three adds a new one.
			kind, name := []RuleKind{Route, Forward}[random.IntN(2)], string(rune('a'+random.IntN(4)))
			remove := func(p Rule) bool { return p.Name() == name }
			var add []Rule
			if random.IntN(3) > 0 {
				add = append(add, randomRule(random, kind, name))
			}
			e, err := EditRules(kind, remove, add...)
			if err != nil {
				t.Fatal(err)
			}
			var loaded Loaded
			if data, loaded, err = e.Apply(data, "f"); err != nil {
				t.Fatal(err)
			}
			if i := slices.IndexFunc(want[kind], remove); i >= 0 {
				want[kind] = slices.Replace(want[kind], i, i+1, add...)
			} else {
				want[kind] = append(want[kind], add...)
			}
			layer, errs := parse(Template(loaded.Config), "template")
			for _, c := range []Config{loaded.Config, Default().WithLive(loaded.Config), throughText(loaded.Config), layer.Apply(Default())} {
				if len(errs) > 0 || !slices.Equal(c.Routes, want[Route]) || !slices.Equal(c.Forwards, want[Forward]) {
					t.Fatalf("got %+v and %+v, want %+v: %v", c.Routes, c.Forwards, want, errs)
				}
			}
		}
		for _, kind := range []RuleKind{Route, Forward} {
			e, _ := EditRules(kind, func(Rule) bool { return true })
			data, _, _ = e.Apply(data, "f")
		}
		if string(data) != original {
			t.Errorf("removing every rule did not restore the file:\n%s", data)
		}
	}
}

// A new rule that replaces two for the same service edits the table with the same address in place, and keeps its
// comments. The other table is deleted.
func TestReplacedRuleKeepsItsPlaceAndComments(t *testing.T) {
	const before = `# orders
[[forward]]
service = "a.B"
listen = "127.0.0.1:1"

# search
[[forward]] # header
  # about the service
  service = 'a.B' # keep
  listen = "localhost:2"
  pick = "order" # why order
  allow = [
    "*", # everyone
  ]
  wait = false # was off

[log]
level = "info"
`
	after := strings.NewReplacer(`pick = "order" #`, "#", "wait = false # was off\n", "wait = true # was off\n  protocol = \"tcp\"\n",
		"[[forward]]\nservice = \"a.B\"\nlisten = \"127.0.0.1:1\"\n", "").Replace(before)
	e, err := EditRules(Forward, func(Rule) bool { return true },
		Rule{Service: "a.B", Address: "127.0.0.1:2", Protocol: ProtocolTCP, Allow: Allow("*"), Wait: true})
	if err != nil {
		t.Fatal(err)
	}
	if got, _, err := e.Apply([]byte(before), "f"); string(got) != after {
		t.Errorf("%v, got:\n%s\nwant:\n%s", err, got, after)
	}
}
