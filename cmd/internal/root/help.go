package root

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
)

// commandIndex is the annotation of the root command that holds its list of commands. cobra's own
// list is always alphabetical, unless a global variable turns sorting off for the whole program.
const commandIndex = "index"

// commandSection formats one titled section of the root command's list of commands.
func commandSection(title string, commands []*cobra.Command) string {
	var b strings.Builder
	fmt.Fprintf(&b, "\n\n%s:", title)
	for _, c := range commands {
		fmt.Fprintf(&b, "\n  %-11s %s", c.Name(), c.Short)
	}
	return b.String()
}

// writeUsage prints the usage of a command, in cobra's layout. The root shows its commandIndex. Group commands, which are
// runnable so that they can list or report a missing subcommand, get one usage line instead of two.
//
// It must not be a template. A template can call any method by name, so the linker would keep every exported method
// in the binary.
func writeUsage(c *cobra.Command) error {
	var commands, topics strings.Builder
	for _, sub := range c.Commands() {
		switch {
		case sub.IsAvailableCommand():
			fmt.Fprintf(&commands, "  %-*s %s\n", sub.NamePadding(), sub.Name(), sub.Short)
		case sub.IsAdditionalHelpTopicCommand():
			fmt.Fprintf(&topics, "  %-*s %s\n", sub.CommandPathPadding(), sub.CommandPath(), sub.Short)
		}
	}

	var usage strings.Builder
	section := func(title, body string) {
		if body != "" {
			fmt.Fprintf(&usage, "\n\n%s:\n%s", title, strings.TrimRight(body, " \n"))
		}
	}

	usage.WriteString("Usage:\n  " + c.UseLine())
	if len(c.Aliases) > 0 {
		section("Aliases", "  "+c.NameAndAliases())
	}
	section("Examples", c.Example)
	if c.HasParent() {
		section("Available Commands", commands.String())
	} else {
		usage.WriteString(c.Annotations[commandIndex])
	}
	section("Flags", c.LocalFlags().FlagUsages())
	section("Global Flags", c.InheritedFlags().FlagUsages())
	section("Additional help topics", topics.String())
	if c.HasAvailableSubCommands() {
		fmt.Fprintf(&usage, "\n\nUse %q for more information about a command.", c.CommandPath()+" [command] --help")
	}

	_, err := fmt.Fprintln(c.OutOrStderr(), usage.String())
	return err
}

// helpTopics returns the help pages that belong to no command.
func helpTopics() []*cobra.Command {
	return []*cobra.Command{
		{Use: "exit-codes", Short: "Exit codes and their meanings", Long: exitCodesText()},
		{Use: "environment", Short: "Environment variables", Long: config.HelpEnvironment() + environmentMore},
		{Use: "formatting", Short: "Output formats, error messages and color", Long: formattingText},
	}
}

// exitCodesText returns the text of g2g help exit-codes.
func exitCodesText() string {
	var b strings.Builder
	b.WriteString("Every g2g command exits with one of the following codes:\n\n")
	for _, e := range cli.ExitMeanings {
		fmt.Fprintf(&b, "%5d  %s\n", e.Code, e.Meaning)
	}
	return strings.TrimSuffix(b.String(), "\n")
}

const environmentMore = `
g2g also reads these standard variables:

  HOME                                        home directory (default: that of the account)
  NO_COLOR, TERM                              whether to use color and update progress in place
  LC_ALL, LC_CTYPE, LANG                      whether the dashboard uses Unicode or ASCII
  NOTIFY_SOCKET, WATCHDOG_USEC, WATCHDOG_PID  systemd readiness and watchdog notifications`

const formattingText = `Commands write results to stdout. Errors, hints, status messages and progress go to stderr. Use
-o to select the output format:

  -o table   aligned columns that fit 80 characters, or a wider terminal (default)
  -o wide    a table with all of its columns
  -o json    one JSON document: an array for a list, or an object for a single result
  -o jsonl   one JSON object per line
  -o name    one name per line

To fit, the default table omits less important columns, ends a shortened list with +N for N more
items, and puts long texts such as errors below their row. It never cuts a name, an address or a token.
Sentences are wrapped only on a terminal, so that grep finds all of one. The columns depend on the
data, so scripts should use JSON.

Duration flags accept values such as 500ms, 1h30m, 90d and 1d12h.

JSON keys use snake_case, and keys for durations end in their unit (_ms or _s). Timestamps are in
RFC 3339 format in UTC, or null if not set. IDs are never abbreviated in JSON.

Errors have the form "g2g: error: OPERATION: CAUSE" and may be followed by
"g2g: hint: SUGGESTION". With -o json or -o jsonl, the error is also written to stderr as a
one-line JSON object with the keys "error", "hint" and "code" (the exit code).

On a terminal, progress updates in place on a single line. Otherwise, each step is printed on its
own line. Use -q to suppress progress and success messages. Color is used only on a terminal, and
is disabled by NO_COLOR or TERM=dumb.`

const helpName = "help"

// helpCommand returns the help command. Unlike cobra's, it fails for an unknown topic.
func helpCommand() *cobra.Command {
	return &cobra.Command{
		Use:     helpName + " [COMMAND|TOPIC]",
		Short:   "Show help for a command or topic",
		Long:    "Shows help for a command or for one of these topics: exit-codes, environment, config and formatting.",
		Example: "  g2g help peers\n  g2g help exit-codes",
		ValidArgsFunction: func(c *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
			target, rest, err := c.Root().Find(args)
			if err != nil || len(rest) > 0 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return helpNames(target), cobra.ShellCompDirectiveNoFileComp
		},
		RunE: func(c *cobra.Command, args []string) error {
			target, rest, err := c.Root().Find(args)
			if err != nil || len(rest) > 0 {
				prefix := strings.Replace(target.CommandPath(), "g2g", "g2g help", 1)
				// The unknown word is the first that Find did not consume, or else the first argument.
				return cli.UnknownCommand(target, prefix, slices.Concat(rest, args)[0])
			}
			target.InitDefaultHelpFlag()
			return target.Help()
		},
	}
}

// helpNames returns a completion for each subcommand and help topic below c.
func helpNames(c *cobra.Command) []cobra.Completion {
	var names []cobra.Completion
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() || sub.IsAdditionalHelpTopicCommand() {
			names = append(names, cobra.CompletionWithDesc(sub.Name(), sub.Short))
		}
	}
	return names
}
