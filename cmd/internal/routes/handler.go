package routes

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/proto/health"
)

// handlerKind lets handlers share the editing of routes and forwards. Package config does not know it.
const handlerKind config.RuleKind = "handler"

// NewHandlerCommand returns the handler command.
func NewHandlerCommand(a *cli.App) *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "handler",
		Short: "Run a program on a query, a broadcast or an event",
		Long: `A handler is a program that this node runs when it receives a query or a broadcast, or when an event
occurs, such as a member's failure. Handlers are stored as [[on]] tables in g2g.toml.

Without a command, lists the handlers.`,
		Example: "  g2g handler add query:uptime --allow role:ops -- /usr/bin/uptime\n  g2g handler",
	}, handlerAddCommand(a), handlerAllowCommand(a), handlerRemoveCommand(a), handlerListCommand(a))
}

func handlerAddCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "add EVENT... -- PROGRAM [ARG...]",
		Short: "Add or change a handler",
		Long: `Runs PROGRAM on each EVENT, which is query:NAME, broadcast:NAME or an event kind such as dead. The
program must exist. It runs as the node's user, without a shell, and reads the input from stdin.

Only the queries and broadcasts of the members in --allow, and events about them, run the program.
--allow is required for queries, broadcasts and '*'. Without it, a handler of other events runs for
every member. --replace changes the handler that has exactly these events.` + ruleAddHelp,
		Example: `  g2g handler add broadcast:deploy --allow role:ops --timeout 5m -- /usr/local/bin/deploy
  g2g handler add alive dead left -- /bin/sh /etc/g2g/balancer.sh`,
	}

	var given config.Handler
	cli.DurationFlag(c, &given.Timeout, "timeout", 30*time.Second, "time limit for each run; a query has its own deadline instead")
	c.Flags().BoolVar(&given.FailureOutput, "failure-output", false, "if the program fails on a query, return the end of its output to the sender")
	allow := c.Flags().StringSlice("allow", nil, allowUsage)
	replace := c.Flags().Bool("replace", false, "change the existing handler for these events")
	choose := handlerChooser(c)
	f := cli.Output(c)

	c.Args = func(c *cobra.Command, args []string) (err error) {
		given.Event, given.Run, err = eventsAndProgram(c, args)
		return err
	}

	c.RunE = func(c *cobra.Command, _ []string) (err error) {
		if c.Flags().Changed("allow") {
			if given.Allow, err = resolveAllow(c.Context(), a, *allow, false); err != nil {
				return err
			}
		}

		h := given
		_, applied, err := editRules(c.Context(), a, handlerKind, func(file config.Config) (edit config.Edit, err error) {
			sameEvents := func(old config.Handler) bool {
				return slices.Equal(slices.Sorted(slices.Values(old.Event)), slices.Sorted(slices.Values(given.Event)))
			}

			// i is the index of the handler to change, or -1 to append one. Repeating the command finds its own
			// handler.
			i := slices.IndexFunc(file.On, func(old config.Handler) bool { return sameEvents(old) && isRepeat(old, given) })
			switch exists := slices.ContainsFunc(file.On, sameEvents); {
			case exists && *replace:
				if i, err = choose(file.On, cli.List(given.Event), sameEvents); err != nil {
					return edit, err
				}
			case given.Run == nil:
				return edit, cli.WrongUsage("missing PROGRAM", "write it after --, as in g2g handler add query:uptime --allow role:ops -- /usr/bin/uptime")
			case exists && i < 0:
				return edit, &cli.Failure{
					Why:  fmt.Errorf("%s already has a handler with other settings", cli.List(given.Event)),
					Hint: "pass --replace to change it, or add a member with g2g handler allow", Code: cli.ExitFailed,
				}
			}

			if i >= 0 {
				h = mergeHandler(file.On[i], given, c.Flags().Changed)
			}
			return putHandler(i, h)
		})
		if err != nil {
			return err
		}

		return reportHandler(c.Context(), a, h, applied, f)
	}
	return c
}

// putHandler returns the edit that makes h the handler at index i, or appends it if i is -1. It returns a usage error if h
// is invalid or lacks a list that it needs.
func putHandler(i int, h config.Handler) (config.Edit, error) {
	edit, err := config.EditHandler(i, &h)
	switch {
	case err != nil:
		return edit, cli.WrongUsage("invalid handler: "+err.Error(), "see g2g handler add --help")
	case !h.AllowList().IsSet():
		return edit, missingAllow("run the handler")
	}
	return edit, nil
}

// eventsAndProgram splits the arguments of handler add at --, and makes the program's path absolute.
func eventsAndProgram(c *cobra.Command, args []string) (events, run []string, err error) {
	if dash := c.ArgsLenAtDash(); dash >= 0 && dash < len(args) {
		args, run = args[:dash], slices.Clone(args[dash:])
	}
	switch {
	case len(args) == 0:
		return nil, nil, cli.WrongUsage("missing argument EVENT", "see g2g handler add --help")
	case !utf8.ValidString(strings.Join(run, " ")):
		return nil, nil, cli.WrongUsage("the program and its arguments must be valid UTF-8", "")
	case run != nil:
		if run[0], err = cli.FindProgram(run[0]); err != nil {
			hint := "name an executable file, and pass its arguments as separate words"
			if script, ok := errors.AsType[*cli.ScriptError](err); ok {
				hint = script.Remedy()
			}
			return nil, nil, &cli.Failure{Why: err, Hint: hint, Code: cli.ExitFailed}
		}
	}
	// Each argument may be a comma-separated list of events.
	return strings.Split(strings.Join(args, ","), ","), run, nil
}

// isRepeat reports whether old already has the program, options and allowed members of given.
func isRepeat(old, given config.Handler) bool {
	return isSameRun(old.Run, given.Run) && old.Timeout == given.Timeout && old.FailureOutput == given.FailureOutput &&
		replaceList(old.AllowList(), given.AllowList()) == old.AllowList()
}

// isSameRun reports whether two command lines are equal. The program's path can be written in several ways, such as
// with either kind of slash on Windows.
func isSameRun(a, b []string) bool {
	if len(a) == 0 || len(b) == 0 {
		return len(a) == len(b)
	}
	return filepath.Clean(a[0]) == filepath.Clean(b[0]) && slices.Equal(a[1:], b[1:])
}

// mergeHandler returns h with the settings of given that the user passed on the command line.
func mergeHandler(h, given config.Handler, isGiven func(flag string) bool) config.Handler {
	if given.Run != nil && !isSameRun(h.Run, given.Run) {
		h.Run = given.Run
	}
	if isGiven("timeout") {
		h.Timeout = given.Timeout
	}
	if isGiven("failure-output") {
		h.FailureOutput = given.FailureOutput
	}
	if given.Allow.IsSet() {
		h.Allow, h.From = replaceList(h.AllowList(), given.Allow), nil
	}
	return h
}

// reportHandler prints a handler that was added.
func reportHandler(ctx context.Context, a *cli.App, h config.Handler, applied bool, f *cli.Format) error {
	if h.FailureOutput {
		a.Warn("if this handler fails, the sender gets its output; to prevent that, add --replace --failure-output=false")
	}
	if !applied {
		return writeForScripts(a, f, nil, handlerView.events) // nothing is in effect
	}
	return api.Call(ctx, a, func(node *api.Client) error {
		if p, _ := node.Snapshot(ctx); p.Self.Status.Mode == api.ModeClient && len(h.Queries()) > 0 {
			a.Warn("this node is in client mode, so the queries of other members do not reach it")
		}
		return handlerListing(ctx, node).Write(a.Out, f.Value, []handlerView{viewOfHandler(h)})
	})
}

// handlerChooser adds --number to c, and returns a function that picks one of the handlers that match. That
// function returns the handler's index, or an error that names event if none matches or --number must decide.
func handlerChooser(c *cobra.Command) func(handlers []config.Handler, event string, matches func(config.Handler) bool) (int, error) {
	number := c.Flags().Int("number", 0, "if several handlers match, which of them to change, starting at 1")
	return func(handlers []config.Handler, event string, matches func(config.Handler) bool) (int, error) {
		var found []int
		var choices string
		for i, h := range handlers {
			if matches(h) {
				found = append(found, i)
				choices += fmt.Sprintf("\n%d: %s (%s)", len(found), cli.List(h.Event), api.CommandLine(h.Run))
			}
		}

		switch {
		case len(found) == 0:
			return 0, &cli.Failure{
				Why:  fmt.Errorf("%s has no handler for %.80q", config.FileName, event),
				Hint: "run g2g handler list; g2g config view --origin shows where the handlers come from", Code: cli.ExitNobody,
			}
		case len(found) == 1 && *number == 0:
			return found[0], nil
		case *number < 1 || *number > len(found):
			return 0, &cli.Failure{
				Why:  errors.New(event + " has " + health.Count(len(found), "handler") + ":" + choices),
				Hint: "choose one with --number", Code: cli.ExitUsage,
			}
		}
		return found[*number-1], nil
	}
}

// listsEvent returns a test for handlers that list event, or whose whole comma-separated list of events is event.
func listsEvent(event string) func(config.Handler) bool {
	return func(h config.Handler) bool { return slices.Contains(h.Event, event) || cli.List(h.Event) == event }
}

func handlerAllowCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:     "allow EVENT MEMBER...",
		Example: "  g2g handler allow broadcast:deploy ops-2\n  g2g handler allow broadcast:deploy ops-1 --remove",
	}
	choose := handlerChooser(c)
	return allowCommand(a, c, handlerKind, func(file config.Config, event string, change func(...*config.AllowList) error) (config.Edit, error) {
		i, err := choose(file.On, event, listsEvent(event))
		if err != nil {
			return config.Edit{}, err
		}
		h := file.On[i]
		if h.From != nil { // it becomes the equivalent allow list
			h.Allow = h.AllowList()
			h.From = nil
		}
		if err := change(&h.Allow); err != nil {
			return config.Edit{}, err
		}
		return config.EditHandler(i, &h)
	})
}

func handlerRemoveCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "remove EVENT",
		Short: "Remove a handler",
		Long: `Removes the handler that lists EVENT from g2g.toml, even if it also lists other events, and reloads
the running node. Exits with status 5 if the file has no such handler.`,
		Example:           "  g2g handler remove broadcast:deploy",
		Args:              cli.ExactArgs(1, "EVENT"),
		ValidArgsFunction: cobra.NoFileCompletions,
	}

	choose := handlerChooser(c)
	f := cli.Output(c)

	c.RunE = func(c *cobra.Command, args []string) error {
		var removed handlerView
		_, applied, err := editRules(c.Context(), a, handlerKind, func(file config.Config) (config.Edit, error) {
			i, err := choose(file.On, args[0], listsEvent(args[0]))
			if err != nil {
				return config.Edit{}, err
			}
			removed = viewOfHandler(file.On[i])
			return config.EditHandler(i, nil)
		})
		if err != nil {
			return err
		}

		a.Note("removed the handler for %s", cli.List(removed.Event))
		removed.Status = editStatus(applied)
		return writeForScripts(a, f, []handlerView{removed}, handlerView.events)
	}
	return c
}

func handlerListCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:     "list",
		Short:   "List the handlers of the running node",
		Long:    "Lists the handlers that are in effect, and warns if g2g.toml has others.",
		Example: "  g2g handler list -o json | jq -r '.[].run[0]'",
		Args:    cli.ExactArgs(0),
	}
	f := cli.Output(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		return api.Call(c.Context(), a, func(node *api.Client) error { return listHandlers(c.Context(), a, node, f.Value) })
	}
	return c
}

// listHandlers prints the handlers in the running node's settings, and warns if g2g.toml has different ones.
func listHandlers(ctx context.Context, a *cli.App, node *api.Client, format string) error {
	running, err := node.Config(ctx)
	if err != nil {
		return err
	}
	var rows []handlerView
	for _, s := range cli.Matching(running.Settings, func(s api.SettingView) bool { return s.Key == settingOf(handlerKind) }) {
		var c config.Config
		if err := c.SetTables(s.Key, s.Value); err != nil {
			return err
		}
		for _, h := range c.On {
			rows = append(rows, viewOfHandler(h))
		}
		if s.Pending != nil {
			a.Warn("%s has changes to the handlers that are not in effect; run g2g reload", config.FileName)
		}
	}
	return handlerListing(ctx, node).Write(a.Out, format, rows)
}

// handlerView is a handler in JSON output.
type handlerView struct {
	Event         []string `json:"event"`
	Run           []string `json:"run"`
	TimeoutMS     int64    `json:"timeout_ms"`
	Allow         []string `json:"allow"` // ["*"] for every member
	FailureOutput bool     `json:"failure_output,omitempty"`
	Status        string   `json:"status,omitempty"` // of a removal: applied, or saved if the node is not running
}

func viewOfHandler(h config.Handler) handlerView {
	return handlerView{
		Event: h.Event, Run: h.Run, TimeoutMS: h.Timeout.Milliseconds(), Allow: api.AllowEntries(h.AllowList()),
		FailureOutput: h.FailureOutput,
	}
}

func (h handlerView) events() string { return cli.List(h.Event) }

func handlerListing(ctx context.Context, node *api.Client) cli.Listing[handlerView] {
	return cli.Listing[handlerView]{
		Name: handlerView.events,
		Columns: []cli.Column[handlerView]{
			{Title: "EVENT", List: true, Cell: handlerView.events},
			{Title: "TIMEOUT", Spare: 1, Cell: func(h handlerView) string { return cli.Milliseconds(h.TimeoutMS) }},
			allowColumn(ctx, node, func(h handlerView) []string { return h.Allow }),
			{Title: "ON FAILURE", Optional: true, Cell: func(h handlerView) string {
				if h.FailureOutput {
					return "sends output"
				}
				return ""
			}},
			{Title: "RUN", Cell: func(h handlerView) string { return api.CommandLine(h.Run) }},
		},
	}
}
