package config

import (
	"slices"
	"strings"
	"testing"
)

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

// G2G_SERVICES is an error that names G2G_SEEDS, unless it is empty.
func TestSeedsVariables(t *testing.T) {
	for entry, want := range map[string]string{
		"G2G_SEEDS=a:1":    "",
		"G2G_SEED=a:1":     `environment: unknown variable "G2G_SEED", did you mean "G2G_SEEDS"?`,
		"G2G_SERVICES=a:1": "environment: G2G_SERVICES is no longer supported; rename it to G2G_SEEDS",
		"G2G_SERVICES=":    "",
	} {
		if got := errorText(CheckEnvironment([]string{entry})); got != want {
			t.Errorf("%s: got the error %q, want %q", entry, got, want)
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
