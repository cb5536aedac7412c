package integration

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// walkTree visits c and all of its subcommands, recursively.
func walkTree(c *cobra.Command, visit func(*cobra.Command)) {
	visit(c)
	for _, sub := range c.Commands() {
		walkTree(sub, visit)
	}
}

// testRoot returns the tree of all commands, with empty input and no environment.
func testRoot() *cobra.Command {
	return newApp(strings.NewReader(""), &strings.Builder{}, &strings.Builder{}, nil).Tree()
}

// dataless lists the commands without -o. They print no data, or print it in a format that another program defines.
var dataless = []string{
	"g2g serve", "g2g leave", "g2g broadcast", "g2g connect", "g2g demo", "g2g top", "g2g help", "g2g config check",
	"g2g demo stop", "g2g demo stall", "g2g demo cut", "g2g demo heal", "g2g demo restart", "g2g demo rotate", "g2g demo fail",
	"g2g docs man",
	"g2g generate systemd", "g2g generate kubernetes", "g2g generate container", "g2g generate compose", "g2g generate alerts",
	"g2g generate secret", "g2g founder-key export", "g2g founder-key remove",
	"g2g completion bash", "g2g completion zsh", "g2g completion fish", "g2g completion powershell",
}

// Every command has a summary. Unless it is a group or a help topic, it also has a description and an example, validates
// its arguments, and has -o if it is not listed in dataless.
func TestEveryCommandIsComplete(t *testing.T) {
	walkTree(testRoot(), func(c *cobra.Command) {
		path := c.CommandPath()
		isHelpTopic := c.IsAdditionalHelpTopicCommand() && c.Name() != "help"
		if c.Short == "" || strings.HasSuffix(c.Short, ".") {
			t.Errorf("%s: Short is %q, want nonempty text without a final period", path, c.Short)
		}
		if isHelpTopic || c.HasSubCommands() {
			return
		}
		if c.Example == "" || c.Long == "" {
			t.Errorf("%s has no Example or no Long", path)
		}
		if hasOutput := c.Flags().Lookup("output") != nil; hasOutput == slices.Contains(dataless, path) {
			t.Errorf("%s: has -o = %t, want %t", path, hasOutput, !hasOutput)
		}
		if c.Args == nil && c.Name() != "help" {
			t.Errorf("%s does not validate its arguments", path)
		}
	})
}

func TestEveryFlagIsExplained(t *testing.T) {
	walkTree(testRoot(), func(c *cobra.Command) {
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if f.Usage == "" {
				t.Errorf("%s --%s has no usage text", c.CommandPath(), f.Name)
			}
		})
	})
}

func TestEveryCommandRefusesAWrongFormat(t *testing.T) {
	walkTree(testRoot(), func(c *cobra.Command) {
		if c.HasSubCommands() || c.Flags().Lookup("output") == nil {
			return
		}
		words := slices.Concat(strings.Fields(c.CommandPath())[1:], []string{"-o", "yaml"})
		got := run(t, "", nil, words...)
		if got.code != cli.ExitUsage || !strings.Contains(got.err, `invalid argument "yaml" for "-o, --output"`) {
			t.Errorf("%q: exit %d (want %d), stderr %s", words, got.code, cli.ExitUsage, got.err)
		}
	})
}

func TestEveryHelpPagePrints(t *testing.T) {
	walkTree(testRoot(), func(c *cobra.Command) {
		if c.Name() == "help" {
			return
		}
		words := append([]string{"help"}, strings.Fields(c.CommandPath())[1:]...)
		got := run(t, "", nil, words...)
		if got.code != cli.ExitDone || got.err != "" || !strings.Contains(got.out, firstLine(cmp.Or(c.Long, c.Short))) {
			t.Errorf("%q: exit %d (want %d), stdout %q, stderr %q", words, got.code, cli.ExitDone, got.out, got.err)
		}
	})
}

func firstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return line
}

// A misspelled command, flag or value gets a suggestion and a usage line, on stderr only.
func TestDidYouMean(t *testing.T) {
	for line, want := range map[string]string{
		"peer":                  "g2g peers",
		"nominat":               "g2g nominate",
		"stauts":                "g2g status",
		"token lst":             "g2g token list",
		"token inspct":          "g2g token inspect",
		"cert shwo":             "g2g cert show",
		"config veiw":           "g2g config view",
		"completion bahs":       "g2g completion bash",
		"help exit-code":        "g2g help exit-codes",
		"help token revke":      "g2g help token revoke",
		"peers --filtr x":       "--filter",
		"token list --outptu x": "--output",
		"init --registr :0":     "--register",
		"peers --dri x":         "--dir",
		"peers --sort agee":     "age",
		"wait --for lte==0":     "late",
		"wait --for replicate":  "replicated",
		"service":               "g2g catalog",
		"seed":                  "g2g seeds",
		"seeds lst":             "g2g seeds list",
		"seeds ad x:1":          "g2g seeds add",
		"cert rotat":            "g2g cert rotate",
		"docs mann":             "g2g docs man",
		"cert check --withn 1h": "--within",
	} {
		got := run(t, "", nil, strings.Fields(line)...)
		if got.code != cli.ExitUsage || !strings.Contains(got.err, "\ng2g: hint: did you mean "+want) || !strings.Contains(got.err, "\nusage: g2g") {
			t.Errorf("g2g %s: exit %d (want %d)\n%s", line, got.code, cli.ExitUsage, got.err)
		}
		if got.out != "" {
			t.Errorf("g2g %s: stdout %q", line, got.out)
		}
	}
}

func TestGroupsRequireASubcommand(t *testing.T) {
	for _, name := range []string{"config", "completion", "docs", "generate"} {
		got := run(t, "", nil, name)
		if got.code != cli.ExitUsage || !strings.Contains(got.err, "g2g: error: "+name+": a subcommand is required: ") {
			t.Errorf("g2g %s: exit %d (want %d)\n%s", name, got.code, cli.ExitUsage, got.err)
		}
	}
}

func TestCompletionScripts(t *testing.T) {
	for _, shell := range []string{"bash", "zsh", "fish", "powershell"} {
		if got := run(t, "", nil, "completion", shell); got.code != cli.ExitDone || !strings.Contains(got.out, "__complete") || got.err != "" {
			t.Errorf("%s: exit %d (want %d), %d bytes, stderr %q", shell, got.code, cli.ExitDone, len(got.out), got.err)
		}
	}
}

// A command line that names a command builds only that one, which behaves as it does in the whole tree.
func TestCommandIsTheSameInTheReducedTree(t *testing.T) {
	needWholeTree := []string{"completion", "help"}
	for _, c := range testRoot().Commands() {
		name := c.Name()
		if c.IsAdditionalHelpTopicCommand() || slices.Contains(needWholeTree, name) {
			continue
		}

		reduced := newApp(strings.NewReader(""), &strings.Builder{}, &strings.Builder{}, nil).TreeFor([]string{name})
		if built := cli.Map(reduced.Commands(), (*cobra.Command).Name); !slices.Equal(built, []string{name}) {
			t.Errorf("g2g %s builds %q, want only itself", name, built)
		}

		lines := [][]string{{name, "--help"}, {name, "--dri"}}
		if c.HasSubCommands() {
			lines = append(lines, []string{name, c.Commands()[0].Name() + "x"})
		}
		for _, args := range lines {
			// A line that starts with a flag gets the whole tree.
			want := run(t, "", nil, append([]string{"--quiet=false"}, args...)...)
			if got := run(t, "", nil, args...); got != want {
				t.Errorf("g2g %s: got %+v, want %+v", strings.Join(args, " "), got, want)
			}
		}
	}
}

func TestEveryExitCodeHasAMeaning(t *testing.T) {
	text := run(t, "", nil, "help", "exit-codes").out
	for _, code := range []int{cli.ExitDone, cli.ExitFailed, cli.ExitUsage, cli.ExitUnreachable, cli.ExitRefused, cli.ExitNobody, cli.ExitTimeout, cli.ExitInterrupted} {
		if !strings.Contains(text, fmt.Sprintf("\n%5d  ", code)) {
			t.Errorf("g2g help exit-codes does not list %d", code)
		}
	}
}
