package integration

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// runLine runs a command line, given as one string, on the node in dir.
func runLine(t *testing.T, dir, line string) call {
	t.Helper()
	return run(t, "", nil, append(strings.Fields(line), "--dir", dir)...)
}

// A group without a subcommand behaves exactly like its list subcommand.
func TestBareGroupsList(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{nearAndFarSnapshot()}, Shared: clitest.FakeSeeds()})
	pairs := map[string]string{}
	for _, group := range []string{"cert", "forward", "route", "seeds", "tags", "token"} {
		for _, flags := range []string{" -o name", " -o json", " --json"} {
			pairs[group+flags] = group + " list" + flags
		}
		if got := runLine(t, f.Dir, group); got.code != runLine(t, f.Dir, group+" list").code || got.code == cli.ExitUsage {
			t.Errorf("%s: %+v", group, got)
		}
		if got := runLine(t, f.Dir, group+" nonsense"); got.code != cli.ExitUsage || !strings.Contains(got.err, "unknown command") {
			t.Errorf("%s nonsense: got %+v, want exit %d with the expected output", group, got, cli.ExitUsage)
		}
	}
	for line, equivalent := range pairs {
		got, want := runLine(t, f.Dir, line), runLine(t, f.Dir, equivalent)
		// An error names the command as it was typed, so the bare group's error lacks "list".
		if got.code != want.code || got.out != want.out || got.err != strings.ReplaceAll(want.err, " list: ", ": ") {
			t.Errorf("%s: %+v\n%s: %+v", line, got, equivalent, want)
		}
	}
}

// A word that other tools use suggests its command, and none that is merely spelled like it.
func TestOtherNamesAreSuggested(t *testing.T) {
	for typed, want := range map[string]string{"nodes": "peers", "node": "peers", "invite": "nominate", "statsu": "status"} {
		if got := run(t, "", nil, typed); !strings.Contains(got.err, "did you mean g2g "+want+"?") {
			t.Errorf("g2g %s: got %q, want only the suggestion %s", typed, got.err, want)
		}
	}
}

// A spelling that was removed is a usage error.
func TestRemovedSpellingsFail(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "n")
	for _, c := range []struct{ variable, line, want string }{
		{"", "services", "did you mean g2g catalog or g2g seeds?"},
		{"", "services add a:1", `unknown command "services"`},
		{"", "init --service a:1", "unknown flag --service"},
		{"", "join --service a:1", "unknown flag --service"},
		{"", "serve --service a:1", "unknown flag --service"},
		{"", "config view --service a:1", "unknown flag --service"},
		{"", "events -f", "unknown shorthand flag"},
		{"", "peers --sort distance", "divergence"},
		{"G2G_SERVICES=a:1", "init", "rename it to G2G_SEEDS"},
		{"G2G_SERVICES=a:1", "serve", "rename it to G2G_SEEDS"},
		{"G2G_SERVICES=a:1", "config view --offline", "rename it to G2G_SEEDS"},
	} {
		got := run(t, "", []string{"G2G_DIR=" + dir, c.variable}, strings.Fields(c.line)...)
		if got.code != cli.ExitUsage || !strings.Contains(got.err, c.want) {
			t.Errorf("%s g2g %s: got %+v, want a usage error with %q", c.variable, c.line, got, c.want)
		}
	}
}

// Help and completion call the seed addresses seeds, although package config reports them as services.
func TestHelpTeachesSeeds(t *testing.T) {
	for _, topic := range []string{"config", "environment"} {
		help := run(t, "", nil, "help", topic).out
		if found := regexp.MustCompile(`(?m)^services$|G2G_SEEDS +services|G2G_SERVICES`).FindString(help); found != "" {
			t.Errorf("g2g help %s has %q", topic, found)
		}
	}

	offered := strings.Fields(run(t, "", nil, "__completeNoDesc", "config", "set", "se").out)
	if !slices.Contains(offered, "seeds") || slices.Contains(offered, "services") {
		t.Errorf("g2g config set se completes to %q, want seeds and not services", offered)
	}
}

// g2g --help lists each available command exactly once, starting with the most used ones, and points to the manual.
func TestRootHelpListsEveryCommandOnce(t *testing.T) {
	help := run(t, "", nil, "--help").out
	_, index, _ := strings.Cut(help, "Most used commands:")
	var listed []string
	for _, match := range regexp.MustCompile(`(?m)^  ([a-z][a-z-]+) +[A-Z]`).FindAllStringSubmatch(index, -1) {
		listed = append(listed, match[1])
	}
	if !strings.HasPrefix(strings.Join(listed, " "), "init serve nominate join peers status top route forward doctor ") {
		t.Errorf("the help does not start with the most used commands: %q", listed)
	}
	want := []string{"help"}
	for _, c := range testRoot().Commands() {
		if c.IsAvailableCommand() {
			want = append(want, c.Name())
		}
	}
	slices.Sort(want)
	if !slices.Equal(slices.Sorted(slices.Values(listed)), want) {
		t.Errorf("listed %q, want %q", listed, want)
	}
	clitest.WantContains(t, help, "docs/README.md")
}

// g2g.toml and tables call the seed addresses seeds. Output for scripts has the key services, which g2g config set
// therefore accepts too.
func TestSeedsSetting(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "n")
	for _, step := range []struct{ line, out, file string }{
		{"init --name a --seed a:1", "", "\n" + `seeds = ["a:1"]`},
		{"config set seeds b:2 --no-reload -o json", `"key": "services"`, "\n" + `seeds = ["b:2"]`},
		{"config set services c:3 --no-reload", "seeds", "\n" + `seeds = ["c:3"]`},
		{"config view --offline -o jsonl", `{"key":"services","value":"c:3"`, ""},
		{"config view --offline -o name", "\nservices\n", ""},
		{"config view --offline", "\nseeds ", ""},
	} {
		got := runLine(t, dir, step.line)
		file, err := os.ReadFile(filepath.Join(dir, config.FileName))
		if got.code != cli.ExitDone || !strings.Contains(got.out, step.out) || err != nil || !strings.Contains(string(file), step.file) {
			t.Fatalf("%s: %+v, %v\n%s", step.line, got, err, file)
		}
	}
}
