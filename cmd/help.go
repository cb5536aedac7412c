package cmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
)

// helpTopics are the pages of help that belong to no command.
func helpTopics() []*cobra.Command {
	return []*cobra.Command{
		{Use: "exit-codes", Short: "What the exit codes mean", Long: exitCodesText()},
		{Use: "environment", Short: "Environment variables", Long: config.HelpEnvironment() + environmentMore},
		{Use: "formatting", Short: "Output formats, errors and colours", Long: formattingText},
		{Use: "backup", Short: "How to copy a node and put it back", Long: backupText},
	}
}

func exitCodesText() string {
	var b strings.Builder
	b.WriteString("Every command ends with one of these:\n\n")
	for _, e := range cli.ExitMeanings {
		fmt.Fprintf(&b, "%5d  %s\n", e.Code, e.Meaning)
	}
	return strings.TrimSuffix(b.String(), "\n")
}

const environmentMore = `
Also read: HOME (default folder), NO_COLOR and TERM (colours and rewritten lines), LC_ALL, LC_CTYPE and LANG (ASCII in
dashboards), NOTIFY_SOCKET, WATCHDOG_USEC and WATCHDOG_PID (systemd).`

const formattingText = `Data goes to stdout; errors, hints, notes and progress go to stderr.

-o table   columns, the same on a terminal and in a pipe (default)
-o json    one JSON document: an array for lists, an object for single things
-o jsonl   one JSON object a line
-o name    one name a line

Flags take durations such as 500ms, 1h30m, 90d and 1d12h.

JSON keys are snake_case. Durations carry their unit (_ms, _s), times are RFC 3339 in UTC, null for never, and IDs are
complete.

Errors read "g2g: error: WHAT: WHY", then "g2g: hint: WHAT TO TRY". With -o json or jsonl one more line on stderr is
an object: {"error", "hint", "code"}, code being the exit code.

-q keeps success lines and progress away. Progress is one rewritten line on a terminal, else one line a step. Colours
need a terminal, and neither NO_COLOR nor TERM=dumb.`

const backupText = `The folder is the node, so encrypt copies. Make them while the node does not run:

  g2g leave
  tar -C ~ -czf g2g-backup.tar.gz --exclude=admin.sock .g2g
  g2g serve

A folder of any age can be put back. Move the old one away first, and never run two copies at once:

  mv ~/.g2g ~/g2g-damaged
  tar -C ~ -xzf g2g-backup.tar.gz
  g2g serve

Without a backup of state.db the node keeps its ID, and needs a new token:

  mkdir -m 700 ~/.g2g && cp ~/g2g-damaged/identity.key ~/.g2g/
  g2g join @token`

// configHelp is the help topic behind `g2g help config`: the command's usage stands there too, for config is both.
func configHelp() string { return config.Help() }

// helpCommand shows help, and refuses what it has no page for.
func helpCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "help [COMMAND|TOPIC]",
		Short:   "Help about a command or topic",
		Long:    "Help about a command, or about a topic: exit-codes, environment, config, formatting, backup.",
		Example: "  g2g help peers\n  g2g help exit-codes",
		ValidArgsFunction: func(c *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
			at, rest, err := c.Root().Find(args)
			if err != nil || len(rest) > 0 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return helpNames(at), cobra.ShellCompDirectiveNoFileComp
		},
		RunE: func(c *cobra.Command, args []string) error {
			at, rest, err := c.Root().Find(args)
			if err != nil || len(rest) > 0 {
				before := strings.Replace(at.CommandPath(), "g2g", "g2g help", 1)
				return cli.UnknownCommand(at, before, slices.Concat(rest, args)[0])
			}
			at.InitDefaultHelpFlag()
			return at.Help()
		},
	}
}

func helpNames(c *cobra.Command) []cobra.Completion {
	var names []cobra.Completion
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() || sub.IsAdditionalHelpTopicCommand() {
			names = append(names, cobra.CompletionWithDesc(sub.Name(), sub.Short))
		}
	}
	return names
}
