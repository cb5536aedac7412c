package integration

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// runLine runs a command line, given as one string, on the node in dir.
func runLine(t *testing.T, dir, line string) call {
	t.Helper()
	return run(t, "", nil, append(strings.Fields(line), "--dir", dir)...)
}

// Old names and bare groups behave exactly like the names that help teaches.
func TestSameCommands(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{nearAndFarSnapshot()}, Shared: clitest.FakeServices()})
	pairs := map[string]string{
		"services -o json":                     "seeds -o json",
		"services list -o name":                "seeds list -o name",
		"peers --sort -distance -o name":       "peers --sort -divergence -o name",
		"events -f -o json":                    "events --follow -o json",
		"events -qf --since -1s":               "events -q --follow --since -1s",
		"config view --seed a:1 --service b:2": "config view --seed a:1 --seed b:2",
		"config view --service a:1":            "config view --seed a:1",
	}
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

// Help, completion and suggestions show neither the old names of commands, flags and settings nor remarks about older
// versions.
func TestHelpTeachesOnlyNewNames(t *testing.T) {
	testenv.Long(t)
	old := regexp.MustCompile(`g2g services|(?m)^ *services\s|G2G_SERVICES|--service strings|Flag: --service|-f, --follow|` +
		`sort.*distance|--yes [a-z0-9]+[-0-9]|(?i)older (version|node|member)|too old|g2g version that`)
	walkTree(testRoot(), func(c *cobra.Command) {
		path := strings.Fields(c.CommandPath())[1:]
		// The help of the old command itself has to use its name.
		if slices.Contains(path, "services") {
			return
		}
		if found := old.FindString(run(t, "", nil, append([]string{"help"}, path...)...).out); found != "" {
			t.Errorf("the help of %s has %q", c.CommandPath(), found)
		}
	})

	// Each partial command line must complete to the first word, and not to the second.
	for line, words := range map[string][2]string{
		"se":              {"seeds", "services"},
		"help se":         {"seeds", "services"},
		"serve --se":      {"--seed", "--service"},
		"config set se":   {"seeds", "services"},
		"events -":        {"--follow", "-f"},
		"peers --sort di": {"divergence", "distance"},
	} {
		offered := strings.Fields(run(t, "", nil, strings.Fields("__completeNoDesc "+line)...).out)
		if !slices.Contains(offered, words[0]) || slices.Contains(offered, words[1]) {
			t.Errorf("%s completes to %q", line, offered)
		}
	}
	if got := run(t, "", nil, "init", "--servic", "a:1"); strings.Contains(got.err, "--service") {
		t.Errorf("suggested an old flag: %s", got.err)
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

// The setting for seed addresses is named seeds, and was named services. g2g.toml keeps the name that matches the flag
// given to g2g init. Output for scripts always has the old name, and tables have the new one.
func TestSeedsSetting(t *testing.T) {
	for flag, name := range map[string]string{"--seed": "seeds", "--service": "services"} {
		dir := filepath.Join(t.TempDir(), "n")
		for _, step := range []struct{ line, out, file string }{
			{"init --name a " + flag + " a:1", "", "\n" + name + ` = ["a:1"]`},
			{"config set seeds b:2 --no-reload -o json", `"key": "services"`, "\n" + name + ` = ["b:2"]`},
			{"config set services c:3 --no-reload", "seeds", "\n" + name + ` = ["c:3"]`},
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
}
