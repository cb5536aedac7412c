package config

import (
	"slices"
	"strings"
	"testing"
)

// Every setting is fully described and has unique names. The listed settings keep their variable, flag and default.
func TestKeys(t *testing.T) {
	seen := map[string]bool{}
	for _, k := range Keys() {
		for _, id := range []string{k.Path, k.Env, "--" + k.Flag} {
			if seen[id] && id != "--" { // "--" results from a setting without a flag
				t.Errorf("%s: %s is used twice", k.Path, id)
			}
			seen[id] = true
		}
		if k.Rule == "" || k.Doc == "" || k.Type == "" || k.field == nil || (k.check == nil) != (k.Type == Switch) {
			t.Errorf("%s: the key lacks a rule, doc, type, field or check", k.Path)
		}
		// Exactly the durations have a unit, the lists a maximum length, and the rules and handlers tables.
		if (k.Type == Duration) != (k.Unit != "") || k.isList() != (k.most > 0) || k.isTables() != (k.Type == Rules || k.Type == Handlers) {
			t.Errorf("%s: unit %q, most %d do not fit type %q", k.Path, k.Unit, k.most, k.Type)
		}
	}
	for path, want := range map[string][3]string{
		"name":             {"G2G_NAME", "name", "the sanitized hostname"},
		"services":         {"G2G_SEEDS", "seed", ""},
		"gossip.listen":    {"G2G_GOSSIP_LISTEN", "listen", ":7401"},
		"gossip.advertise": {"G2G_GOSSIP_ADVERTISE", "advertise", ""},
		"gossip.interval":  {"G2G_GOSSIP_INTERVAL", "", "1s"},
		"register.listen":  {"G2G_REGISTER_LISTEN", "register", ":7402"},
		"signature.period": {"G2G_SIGNATURE_PERIOD", "", "1s"},
		"signature.source": {"G2G_SIGNATURE_SOURCE", "", "data"},
		"stale.strict":     {"G2G_STALE_STRICT", "", "false"},
		"dead.keep":        {"G2G_DEAD_KEEP", "", "10m"},
		"order.rebuild":    {"G2G_ORDER_REBUILD", "", "30s"},
		"order.strict":     {"G2G_ORDER_STRICT", "", "false"},
		"leaf.life":        {"G2G_LEAF_LIFE", "", "24h"},
		"stop.timeout":     {"G2G_STOP_TIMEOUT", "", "20s"},
		"log.format":       {"G2G_LOG_FORMAT", "log-format", "text"},
		"log.level":        {"G2G_LOG_LEVEL", "", "info"},
		"route":            {"G2G_ROUTE", "", ""},
		"forward":          {"G2G_FORWARD", "", ""},
		"on":               {"G2G_ON", "", ""},
	} {
		found := false
		for _, k := range Keys() {
			if k.Path == path {
				found = true
				if got := [3]string{k.Env, k.Flag, k.Default}; got != want {
					t.Errorf("%s: got variable, flag and default %q, want %q", path, got, want)
				}
			}
		}
		if !found {
			t.Errorf("no key %s", path)
		}
	}
}

// "seeds" and "services" name one setting. A file can have either, but not both.
func TestBothNamesOfSeeds(t *testing.T) {
	for _, c := range []struct {
		file         string
		env          environment
		flags        Values
		origin, fail string // the end of the origin of the winning value a:1, or a part of the error
	}{
		{file: "seeds = ['a:1']", origin: ":1"},
		{file: "services = ['a:1']", origin: ":1"},
		{file: "services = ['b:2']", env: environment{"G2G_SEEDS": "a:1"}, origin: "environment G2G_SEEDS"},
		{file: "seeds = ['b:2']", env: environment{"G2G_SEEDS": "a:1", "G2G_SERVICES": ""}, origin: "environment G2G_SEEDS"},
		{env: environment{"G2G_SEEDS": "b:2"}, flags: Values{"seeds": {"a:1"}}, origin: "flag --seed"},
		{env: environment{"G2G_SEEDS": "b:2"}, flags: Values{"services": {"a:1"}}, origin: "flag --seed"},
		{file: "services = []\nseeds = ['a:1']", fail: ":2:1: seeds and services are the same setting"},
		{env: environment{"G2G_SEEDS": "a:1", "G2G_SERVICES": "b:2"}, fail: "rename it to G2G_SEEDS"},
		{env: environment{"G2G_SEEDS": "a"}, fail: `G2G_SEEDS: seeds[0] = "a"`},
		{flags: Values{"seeds": {"a:1"}, "services": {"b:2"}}, fail: "already set by flag --seed"},
		{flags: Values{"seeds": {"a"}}, fail: `--seed: seeds[0] = "a"`},
		{file: "seeds = ['a']", fail: `:1: seeds[0] = "a"`},
		{file: "services = ['a']", fail: `:1: services[0] = "a"`},
		{file: "seeds = 'a:1'", fail: "seeds: found a string"},
		{file: "seed = ['a:1']", fail: `did you mean "seeds"?`},
		{file: "[log]\nseeds = ['a:1']", fail: "seeds cannot be set here"},
	} {
		dir := t.TempDir()
		writeConfig(t, dir, c.file)
		loaded, err := Load(dir, c.env.get, c.flags)
		if c.fail != "" || err != nil {
			if c.fail == "" || !strings.Contains(errorText(err), c.fail) {
				t.Errorf("%+v: got error %v, want %q", c, err, c.fail)
			}
			continue
		}
		origin := loaded.Origin("seeds")
		if !strings.HasSuffix(origin, c.origin) || !slices.Contains(loaded.Entries(), Entry{"services", "a:1", origin}) {
			t.Errorf("%+v: origin %q, entries %q", c, origin, loaded.Entries())
		}
		// Under either name, Overridden returns b:2 exactly if that losing value came from the file.
		for _, name := range []string{"seeds", "services"} {
			if value, _ := loaded.Overridden(name); (value == "b:2") != strings.Contains(c.file, "b:2") {
				t.Errorf("%+v: %s overrides %q", c, name, value)
			}
		}
	}
}

// An edit keeps the name of a statement that the file has, and adds one as "seeds".
func TestEditKeepsSpelling(t *testing.T) {
	const old, preferred = "services = [\"a:1\"]\n", "seeds = [\"a:1\"]\n"
	for _, c := range []struct{ file, change, want string }{
		{"services = []\n", "seeds a:1", old},
		{"seeds = []\n", "services a:1", preferred},
		{"#services = []\n#tags = []\n", "seeds a:1", "#services = []\n" + preferred + "#tags = []\n"},
		{"#seeds = []\n#tags = []\n", "services a:1", "#seeds = []\n" + preferred + "#tags = []\n"},
		{"#seeds = []\n#tags = []\n", "seeds a:1", "#seeds = []\n" + preferred + "#tags = []\n"},
		{"", "services a:1", preferred},
		{"", "seeds a:1", preferred},
		{old, "seeds", ""},
		{preferred, "services", ""},
	} {
		if got, _, err := edit(c.file, c.change); got != c.want || err != nil {
			t.Errorf("%q in %q: got %q, %v; want %q", c.change, c.file, got, err, c.want)
		}
	}
	for _, change := range []string{"seeds", "services", "seeds b:2"} {
		if _, _, err := edit(old+preferred, change); !strings.Contains(errorText(err), "are the same setting") {
			t.Errorf("%q with both names in the file: got %v, want a conflict", change, err)
		}
	}
}
