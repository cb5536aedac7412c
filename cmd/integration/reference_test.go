package integration

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
)

// referenceFormat lays out the page: the index, the global and shared flags, the notes and the commands.
var referenceFormat = strings.ReplaceAll(`# Command reference

<!-- Generated from the help text by: go test ./cmd/integration -run TestCommandReference -update -->

The same text is available from ~g2g help COMMAND~ and as man pages. Each command's section shows its usage, its flags
and examples. The [flags](#shared-flags) and [notes](#shared-notes) that several commands share appear only once.

%s
## Shared flags

Every command accepts these flags:

%s
A usage line lists the [formats](#g2g-help-formatting) that the command accepts for ~-o~ or ~--output~. The default is
~table~. A command accepts the following flags if it names them as shared flags:

%s
## Shared notes
%s%s`, "~", "`")

// minSharers is the number of commands that must describe a flag identically to make it a shared flag.
const minSharers = 3

// A referenceNote is a run of consecutive paragraphs in the help of several commands. The page
// prints it once under its title, and the commands link to it.
type referenceNote struct {
	title, start string
	paragraphs   int
}

var referenceNotes = []referenceNote{
	{"Allow lists", "Removing the last member leaves", 2},
	{"Naming members", "A member is a node ID", 1},
	{"Replacing rules", "With --replace, the existing rule", 1},
	{"Saving rules", "The command changes g2g.toml, reloads", 1},
	{"Saving settings", "The command validates the result", 2},
	{"Saving tags", "With --save, the command changes these tags", 1},
	{"Samples", "A node's data is a set of samples", 2},
	{"Demo targets", "NODE is a node name such as", 2},
}

// docs/reference/cli.md matches the help text. With -update, the test rewrites the page.
func TestCommandReference(t *testing.T) {
	const page = "../../docs/reference/cli.md"
	want := commandReference(t, newApp(strings.NewReader(""), io.Discard, io.Discard, nil).Tree())
	if *update {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(page); err != nil || string(got) != want {
		t.Errorf("docs/reference/cli.md is out of date (%v): run go test ./cmd/integration -run TestCommandReference -update", err)
	}
}

// commandReference returns the text of docs/reference/cli.md. It fails the test if one of referenceNotes matches no help
// text.
func commandReference(t *testing.T, root *cobra.Command) string {
	var commands, topics []*cobra.Command
	for _, c := range visibleCommands(root) {
		if isTopic(c) {
			topics = append(topics, c)
		} else {
			commands = append(commands, c)
		}
	}
	r := reference{shared: sharedFlags(commands), notes: map[string]string{}, first: map[string]string{}}
	var index, sections, notes strings.Builder
	for _, c := range slices.Concat(commands, topics) {
		title, heading := c.CommandPath(), "###"
		if isTopic(c) {
			title = "g2g help " + c.Name()
		}
		if c.Parent() == root {
			heading = "##"
			fmt.Fprintf(&index, "- %s: %s\n", headingLink(title), cli.EscapeMarkdown(c.Short))
		}
		fmt.Fprintf(&sections, "\n%s %s\n\n%s\n%s", heading, title, r.description(c), r.synopsis(c))
	}
	for _, n := range referenceNotes {
		if r.notes[n.title] == "" {
			t.Errorf("no help text has a paragraph that starts with %q: update referenceNotes", n.start)
		}
		fmt.Fprintf(&notes, "\n### %s\n\n%s\n", n.title, cli.Markdown(r.notes[n.title]))
	}
	return fmt.Sprintf(referenceFormat, &index, fenced(root.PersistentFlags().FlagUsages()),
		fenced(r.shared.FlagUsages()), &notes, &sections)
}

// visibleCommands returns the commands below c, each followed by its subcommands.
func visibleCommands(c *cobra.Command) (all []*cobra.Command) {
	for _, sub := range c.Commands() {
		if !sub.Hidden {
			all = append(append(all, sub), visibleCommands(sub)...)
		}
	}
	return all
}

// isTopic reports whether c is a help topic, such as exit-codes, rather than a command.
func isTopic(c *cobra.Command) bool { return c.IsAdditionalHelpTopicCommand() && c.Name() != "help" }

// sharedFlags returns the flags that at least minSharers commands describe identically. If a name has
// several such descriptions, only the first to reach that number is shared.
func sharedFlags(commands []*cobra.Command) *pflag.FlagSet {
	shared, counts := new(pflag.FlagSet), map[string]int{}
	shared.SortFlags = true
	for _, c := range commands {
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if f.Hidden || outputFormats(f) != "" {
				return
			}
			help := flagHelp(f)
			counts[help]++
			if counts[help] == minSharers && shared.Lookup(f.Name) == nil {
				shared.AddFlag(f)
			}
		})
	}
	return shared
}

// flagHelp returns the line that help prints for f.
func flagHelp(f *pflag.Flag) string {
	var set pflag.FlagSet
	set.AddFlag(f)
	return set.FlagUsages()
}

// outputFormats returns the formats that f accepts if it is the usual -o flag, and otherwise "".
func outputFormats(f *pflag.Flag) string {
	formats, ok := strings.CutPrefix(f.Usage, "output format: ")
	if !ok || f.Name != "output" || f.Shorthand != "o" || f.DefValue != "table" {
		return ""
	}
	return formats
}

// reference writes the sections of the commands. It replaces text with a link only if the target has
// exactly the same text, so a command whose help differs keeps its own version.
type reference struct {
	shared *pflag.FlagSet
	notes  map[string]string // the text of each note, by title
	first  map[string]string // the first command that has a given description or list of flags
}

// earlier returns the path of the first command that had the same text. If that is c, it records c and returns "".
func (r reference) earlier(c *cobra.Command, text string) string {
	path, ok := r.first[text]
	if !ok {
		r.first[text] = c.CommandPath()
	}
	return path
}

// description returns the help text of c as Markdown, with links in place of the shared notes.
func (r reference) description(c *cobra.Command) string {
	summary := cli.EscapeMarkdown(c.Short) + "."
	switch c.Long {
	case "":
		return summary
	case config.Help():
		return summary + " [Configuration](config.md) describes the file and every setting, as does `g2g help config`."
	}
	if path := r.earlier(c, c.Long); path != "" {
		return "See " + headingLink(path) + "."
	}
	paragraphs := strings.Split(strings.TrimSpace(c.Long), "\n\n")
	var links []string
	for _, n := range referenceNotes {
		i := slices.IndexFunc(paragraphs, func(p string) bool { return strings.HasPrefix(p, n.start) })
		if i < 0 {
			continue
		}
		end := min(i+n.paragraphs, len(paragraphs))
		if text := strings.Join(paragraphs[i:end], "\n\n"); r.notes[n.title] == "" || r.notes[n.title] == text {
			r.notes[n.title] = text
			paragraphs = slices.Delete(paragraphs, i, end)
			links = append(links, headingLink(n.title))
		}
	}
	text := cli.Markdown(strings.Join(paragraphs, "\n\n"))
	if len(links) > 0 {
		text += "\n\nSee also " + strings.Join(links, ", ") + "."
	}
	return text
}

// synopsis returns the usage line, aliases, flags and examples of c as one code block.
func (r reference) synopsis(c *cobra.Command) string {
	if !c.Runnable() {
		return ""
	}
	usage := strings.TrimSuffix(c.UseLine(), " [flags]")
	ownFlags := new(pflag.FlagSet)
	var sharedNames []string
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		switch shared := r.shared.Lookup(f.Name); {
		case outputFormats(f) != "":
			usage += " [-o " + outputFormats(f) + "]"
		case shared != nil && flagHelp(shared) == flagHelp(f):
			sharedNames = append(sharedNames, "--"+f.Name)
		default:
			ownFlags.AddFlag(f)
		}
	})
	flags := ownFlags.FlagUsages()
	if len(sharedNames) > 0 {
		flags += "      shared flags: " + strings.Join(sharedNames, ", ") + "\n"
	}
	if strings.Count(flags, "\n") > 2 { // a shorter list is easier to read than to look up
		if path := r.earlier(c, flags); path != "" {
			flags = "      the same flags as " + path + "\n"
		}
	}
	text := usage + "\n" + flags
	if len(c.Aliases) > 0 {
		text += "Aliases: " + strings.Join(c.Aliases, ", ") + "\n"
	}
	if c.HasExample() {
		text += "Examples:\n" + c.Example
	}
	return "\n" + fenced(text)
}

// headingLink returns a Markdown link to the heading with the given title on the same page.
func headingLink(title string) string {
	return fmt.Sprintf("[%s](#%s)", title, strings.ToLower(strings.ReplaceAll(title, " ", "-")))
}

func fenced(text string) string { return "```text\n" + strings.TrimRight(text, "\n") + "\n```\n" }
