package cmd

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/node/config"
)

const referenceHeader = `# Command reference

<!-- Generated from the help text by: go test ./cmd -run TestCommandReference -update -->

The same text is available from ` + "`g2g help COMMAND`" + ` and as man pages. Every command accepts these flags:

`

// oldNames ends the page. It uses ~ in place of backticks, which a raw string cannot hold.
var oldNames = strings.ReplaceAll(`
## Old names

These names keep working and print no warning. Help and completion do not show them.

| Old name | Use instead |
| --- | --- |
| ~g2g services~ | ~g2g seeds~ |
| ~--service~ in ~init~, ~join~, ~serve~ and ~config view~ | ~--seed~. If you pass both, the node uses all the addresses. |
| The setting ~services~ | ~seeds~. A file must not set both. ~g2g config set~ keeps the name that the file has. |
| ~G2G_SERVICES~ | ~G2G_SEEDS~. Setting both is an error. |
| ~g2g evict PEER --yes NAME~ | ~--yes~ without a value. If you pass NAME, it must be the peer's name or ID, or the token ID. |
| ~g2g events -f~ | ~--follow~ |
| ~g2g peers --sort distance~ | ~--sort divergence~ |

JSON, ~-o name~, the log and the admin API still use ~services~ for seed addresses, and ~distance~ for divergence.
`, "~", "`")

func TestCommandReference(t *testing.T) {
	const page = "../docs/reference/cli.md"
	root := newApp(strings.NewReader(""), io.Discard, io.Discard, nil).root()
	var commands, topics referencePart
	for _, c := range root.Commands() {
		if c.IsAdditionalHelpTopicCommand() && c.Name() != "help" {
			topics.add(c, "g2g help "+c.Name())
		} else {
			commands.add(c, c.CommandPath())
		}
	}
	want := referenceHeader + fenced(root.PersistentFlags().FlagUsages()) +
		"\n| Command | Description |\n| --- | --- |\n" + commands.index.String() + topics.index.String() +
		"\nSee also the [old names](#old-names) that keep working.\n" +
		commands.sections.String() + topics.sections.String() + oldNames
	if *update {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(page); err != nil || string(got) != want {
		t.Errorf("docs/reference/cli.md is out of date (%v): run go test ./cmd -run TestCommandReference -update", err)
	}
}

// referencePart collects the index rows and the sections for a set of commands.
type referencePart struct{ index, sections strings.Builder }

// add documents c and its subcommands. Only top-level commands appear in the index.
func (p *referencePart) add(c *cobra.Command, title string) {
	if c.Hidden {
		return
	}
	heading, summary := "###", markdownEscaper.Replace(c.Short)
	if c.Parent() == c.Root() {
		heading = "##"
		fmt.Fprintf(&p.index, "| [%s](#%s) | %s |\n", title, strings.ReplaceAll(title, " ", "-"), summary)
	}
	description := summary + "."
	if c.Long != "" {
		description = markdown(strings.TrimSpace(c.Long))
	}
	if c.Long == config.Help() {
		description = summary + ". [Configuration](config.md) describes the file and every setting, as does `g2g help config`."
	}
	fmt.Fprintf(&p.sections, "\n%s %s\n\n%s\n", heading, title, description)
	if c.Runnable() {
		fmt.Fprintf(&p.sections, "\nUsage: `%s`\n", c.UseLine())
	}
	if len(c.Aliases) > 0 {
		fmt.Fprintf(&p.sections, "\nAliases: `%s`\n", strings.Join(c.Aliases, "`, `"))
	}
	if c.HasAvailableLocalFlags() {
		p.sections.WriteString("\nFlags:\n\n" + fenced(c.LocalFlags().FlagUsages()))
	}
	if c.HasExample() {
		p.sections.WriteString("\nExamples:\n\n" + fenced(c.Example))
	}
	for _, sub := range c.Commands() {
		p.add(sub, sub.CommandPath())
	}
}

func fenced(text string) string { return "```text\n" + strings.TrimRight(text, "\n") + "\n```\n" }
