package root

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/bench"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/data"
	"github.com/g2g-net/g2g/cmd/internal/demo"
	"github.com/g2g-net/g2g/cmd/internal/doctor"
	"github.com/g2g-net/g2g/cmd/internal/inspect"
	"github.com/g2g-net/g2g/cmd/internal/members"
	"github.com/g2g-net/g2g/cmd/internal/query"
	"github.com/g2g-net/g2g/cmd/internal/routes"
	"github.com/g2g-net/g2g/cmd/internal/serve"
	"github.com/g2g-net/g2g/cmd/internal/settings"
	"github.com/g2g-net/g2g/cmd/internal/setup"
	"github.com/g2g-net/g2g/cmd/internal/sim"
)

// On Windows, Cobra would refuse to run if Explorer started the process, as it does for a shortcut.
func init() { cobra.MousetrapHelpText = "" }

// Tree returns the tree of all commands.
func (a *App) Tree() *cobra.Command {
	root := a.bareRoot()
	a.addCommands(root)
	return root
}

// TreeFor returns the tree that a command line needs. If the line starts with the name of a command, the tree has only
// that command, because building all of them would add a third to the time of a short one.
func (a *App) TreeFor(args []string) *cobra.Command {
	c, found := a.commandNamedBy(args)
	if !found || c.readsTree {
		return a.Tree()
	}
	root := a.bareRoot()
	root.AddCommand(c.build(a.App))
	return root
}

// commandNamedBy returns the command whose name is the first argument, and whether there is one.
func (a *App) commandNamedBy(args []string) (command, bool) {
	if len(args) == 0 {
		return command{}, false
	}
	for _, s := range a.sections() {
		if i := slices.IndexFunc(s.commands, func(c command) bool { return c.name == args[0] }); i >= 0 {
			return s.commands[i], true
		}
	}
	return command{}, false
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

// A section is a titled part of the list of commands in the root's help.
type section struct {
	title    string
	commands []command
}

// A command is a subcommand of the root that has not been built yet.
type command struct {
	name      string
	build     func(*cli.App) *cobra.Command
	readsTree bool // it needs the other commands when it runs
	smallHeap bool // it holds little more than a snapshot of the node
}

// sections returns all commands, in the order of the root's help.
func (a *App) sections() []section {
	return []section{
		{"Most used commands", []command{
			{name: "init", build: setup.NewInitCommand},
			{name: serve.Name, build: serve.NewCommand},
			{name: "nominate", build: members.NewNominateCommand},
			{name: "join", build: setup.NewJoinCommand},
			{name: "peers", build: inspect.NewPeersCommand, smallHeap: true},
			{name: "status", build: inspect.NewStatusCommand, smallHeap: true},
			{name: "top", build: func(app *cli.App) *cobra.Command { return inspect.NewTopCommand(app, connectDashboard) }},
			{name: "route", build: routes.NewRouteCommand},
			{name: "forward", build: routes.NewForwardCommand},
			{name: "doctor", build: doctor.NewCommand},
		}},
		{"Membership", []command{
			{name: "token", build: members.NewTokenCommand},
			{name: "roles", build: members.NewRolesCommand},
			{name: "evict", build: members.NewEvictCommand},
			{name: "vouch", build: members.NewVouchCommand},
			{name: "forget", build: members.NewForgetCommand},
			{name: "founder-key", build: members.NewFounderKeyCommand},
			{name: "cert", build: inspect.NewCertCommand},
		}},
		{"This node", []command{
			{name: "config", build: settings.NewConfigCommand},
			{name: "reload", build: settings.NewReloadCommand},
			{name: "restart", build: setup.NewRestartCommand},
			{name: "tags", build: settings.NewTagsCommand},
			{name: "seeds", build: settings.NewSeedsCommand},
			{name: "leave", build: setup.NewLeaveCommand},
			{name: "backup", build: setup.NewBackupCommand},
			{name: "restore", build: setup.NewRestoreCommand},
			{name: "generate", build: func(app *cli.App) *cobra.Command { return setup.NewGenerateCommand(app, a.templates) }},
		}},
		{"Services, messages and data", []command{
			{name: "catalog", build: routes.NewCatalogCommand, smallHeap: true},
			{name: "connect", build: routes.NewConnectCommand},
			{name: "query", build: query.NewQueryCommand},
			{name: "broadcast", build: query.NewBroadcastCommand},
			{name: "handler", build: routes.NewHandlerCommand},
			{name: "data", build: data.NewDataCommand},
			{name: "signature", build: data.NewSignatureCommand},
		}},
		{"Monitoring", []command{
			{name: "events", build: inspect.NewEventsCommand},
			{name: "wait", build: inspect.NewWaitCommand, smallHeap: true},
			{name: "ping", build: inspect.NewPingCommand, smallHeap: true},
			{name: "why", build: inspect.NewWhyCommand, smallHeap: true},
			{name: "groups", build: inspect.NewGroupsCommand, smallHeap: true},
			{name: "order", build: inspect.NewOrderCommand, smallHeap: true},
			{name: "staleness", build: inspect.NewStalenessCommand, smallHeap: true},
		}},
		{"Other commands", []command{
			{name: "demo", build: func(app *cli.App) *cobra.Command { return demo.NewCommand(app, connectDashboard) }},
			{name: "sim", build: sim.NewCommand},
			{name: "bench", build: bench.NewCommand},
			{name: "completion", build: func(*cli.App) *cobra.Command { return a.completionCommand() }, readsTree: true},
			{name: "docs", build: func(*cli.App) *cobra.Command { return a.docsCommand() }},
			{name: "version", build: func(*cli.App) *cobra.Command { return a.versionCommand() }},
			{name: helpName, build: func(*cli.App) *cobra.Command { return helpCommand() }, readsTree: true},
		}},
	}
}

// addCommands adds all commands and help topics to root, and builds the index that its help shows.
func (a *App) addCommands(root *cobra.Command) {
	var index strings.Builder
	for _, s := range a.sections() {
		commands := cli.Map(s.commands, func(c command) *cobra.Command { return c.build(a.App) })
		root.AddCommand(commands...)
		index.WriteString(commandSection(s.title, commands))
	}
	root.Annotations = map[string]string{commandIndex: index.String()}

	for _, c := range root.Commands() {
		c.SuggestFor = otherNames[c.Name()]
		if c.Name() == helpName {
			root.SetHelpCommand(c)
		}
	}
	root.AddCommand(helpTopics()...)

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
