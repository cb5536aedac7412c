package root

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/backup"
	"github.com/g2g-net/g2g/cmd/internal/bench"
	"github.com/g2g-net/g2g/cmd/internal/certs"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/data"
	"github.com/g2g-net/g2g/cmd/internal/demo"
	"github.com/g2g-net/g2g/cmd/internal/doctor"
	"github.com/g2g-net/g2g/cmd/internal/generate"
	"github.com/g2g-net/g2g/cmd/internal/inspect"
	"github.com/g2g-net/g2g/cmd/internal/members"
	"github.com/g2g-net/g2g/cmd/internal/query"
	"github.com/g2g-net/g2g/cmd/internal/routes"
	"github.com/g2g-net/g2g/cmd/internal/serve"
	"github.com/g2g-net/g2g/cmd/internal/settings"
	"github.com/g2g-net/g2g/cmd/internal/setup"
	"github.com/g2g-net/g2g/cmd/internal/sim"
	"github.com/g2g-net/g2g/cmd/internal/top"
)

// On Windows, Cobra would refuse to run if Explorer started the process, as it does for a shortcut.
func init() { cobra.MousetrapHelpText = "" }

// Tree returns the tree of all commands.
func (a *App) Tree() *cobra.Command {
	root := a.bareRoot()
	a.addCommands(root)
	return root
}

// TreeFor returns the tree that a command line needs. For serve it builds only that command, which
// saves time when many nodes start at once.
func (a *App) TreeFor(args []string) *cobra.Command {
	if len(args) == 0 || args[0] != serve.Name {
		return a.Tree()
	}
	root := a.bareRoot()
	root.AddCommand(serve.NewCommand(a.App))
	return root
}

// bareRoot returns the root command without subcommands.
func (a *App) bareRoot() *cobra.Command {
	root := &cobra.Command{
		Use:   "g2g COMMAND",
		Short: "A secure gossip network for gRPC programs",
		Long: `g2g runs and manages a secure gossip network for gRPC programs. Nodes join with a token issued by
an existing member, authenticate each other with mutual TLS, and track each other's health. Each
node manages its own certificates, so no certificate authority is needed.

Most commands act on the local node, which you select by its data directory (--dir). Commands that
need a running node exit with status 3 if they cannot reach it. See "g2g help exit-codes". Commands
that print data accept --json as a shorthand for -o json.

On a machine with the g2g service, commands that run as root or as the service's user select its
data directory, /var/lib/g2g, unless ~/.g2g exists.

The manual starts at docs/README.md in the source repository. It has a tutorial and a guide to each
common task. The examples create a network, run its first node, add another machine and list
the peers.`,
		Example: `  g2g init
  g2g serve
  g2g nominate | ssh other g2g join -
  g2g peers`,
		PersistentPreRunE:     func(c *cobra.Command, _ []string) error { return a.GuardService(c) },
		SilenceUsage:          true,
		SilenceErrors:         true,
		DisableFlagsInUseLine: true,
	}

	root.SetIn(a.In)
	root.SetOut(a.Out)
	root.SetErr(a.Err)
	root.SetFlagErrorFunc(cli.FlagError)
	root.SetUsageFunc(writeUsage)
	root.CompletionOptions.DisableDefaultCmd = true

	root.PersistentFlags().StringVar(&a.DirFlag, "dir", "",
		"data directory of the node (default: $G2G_DIR if set, otherwise ~/.g2g or the service's /var/lib/g2g)")
	root.PersistentFlags().BoolVarP(&a.Quiet, "quiet", "q", false, "suppress success and progress messages on stderr")
	cli.MustComplete(root, "dir", func(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return nil, cobra.ShellCompDirectiveFilterDirs
	})
	return root
}

// otherNames are what similar tools call some commands. They are suggestions rather than aliases,
// because their arguments or effects differ.
var otherNames = map[string][]string{
	"broadcast": {"event"},
	"catalog":   {"service", "services"},
	"events":    {"monitor", "logs"},
	"forget":    {"force-leave", "prune"},
	"nominate":  {"invite"},
	"peers":     {"node", "nodes", "hosts", "ls", "list"},
	"ping":      {"rtt"},
	"seeds":     {"services"},
	"serve":     {"start", "run", "up"},
	"status":    {"info"},
}

// addCommands adds all commands and help topics to root, and builds the index that its help shows.
func (a *App) addCommands(root *cobra.Command) {
	var index strings.Builder
	add := func(title string, commands ...*cobra.Command) {
		root.AddCommand(commands...)
		index.WriteString(commandSection(title, commands))
	}

	help := helpCommand()
	add("Most used commands", setup.NewInitCommand(a.App), serve.NewCommand(a.App),
		members.NewNominateCommand(a.App), setup.NewJoinCommand(a.App),
		inspect.NewPeersCommand(a.App), inspect.NewStatusCommand(a.App), top.NewCommand(a.App, connectDashboard),
		routes.NewRouteCommand(a.App), routes.NewForwardCommand(a.App), doctor.NewCommand(a.App))
	add("Membership", members.NewTokenCommand(a.App), members.NewRolesCommand(a.App), members.NewEvictCommand(a.App),
		members.NewVouchCommand(a.App), members.NewForgetCommand(a.App), members.NewFounderKeyCommand(a.App), certs.NewCommand(a.App))
	add("This node", settings.NewConfigCommand(a.App), settings.NewReloadCommand(a.App), setup.NewRestartCommand(a.App),
		settings.NewTagsCommand(a.App), settings.NewSeedsCommand(a.App), setup.NewLeaveCommand(a.App),
		backup.NewBackupCommand(a.App), backup.NewRestoreCommand(a.App), generate.NewCommand(a.App, a.templates))
	add("Services, messages and data", routes.NewCatalogCommand(a.App), routes.NewConnectCommand(a.App), query.NewQueryCommand(a.App),
		query.NewBroadcastCommand(a.App), routes.NewHandlerCommand(a.App), data.NewDataCommand(a.App), data.NewSignatureCommand(a.App))
	add("Monitoring", inspect.NewEventsCommand(a.App), inspect.NewWaitCommand(a.App), inspect.NewPingCommand(a.App),
		inspect.NewWhyCommand(a.App), inspect.NewGroupsCommand(a.App), inspect.NewOrderCommand(a.App),
		inspect.NewStalenessCommand(a.App))
	add("Other commands", demo.NewCommand(a.App, connectDashboard), sim.NewCommand(a.App), bench.NewCommand(a.App),
		a.completionCommand(), a.docsCommand(), a.versionCommand(), help)
	root.Annotations = map[string]string{commandIndex: index.String()}

	for _, c := range root.Commands() {
		c.SuggestFor = otherNames[c.Name()]
	}
	root.AddCommand(helpTopics()...)
	root.SetHelpCommand(help)

	// cobra's own version flag would need a template for this output; see writeUsage.
	showVersion := root.Flags().BoolP("version", "v", false, "version for g2g")
	root.Args = cobra.ArbitraryArgs
	root.RunE = func(c *cobra.Command, args []string) error {
		switch {
		case *showVersion:
			_, err := fmt.Fprintln(a.Out, "g2g", cli.BuildVersion().Version)
			return err
		case len(args) > 0:
			return cli.UnknownCommand(c, c.CommandPath(), args[0])
		}
		return c.Help()
	}
}
