package settings

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/proto/health"
)

// NewReloadCommand returns the reload command.
func NewReloadCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "reload",
		Short: "Apply changes in g2g.toml to the running node",
		Long: `Makes the running node read g2g.toml again, and lists each setting that differs, with its status:

  applied      the new value is in effect
  restart      the new value takes effect when the node restarts; see "g2g restart"
  overridden   the node was started with a flag or environment variable that overrides the file

It also reports who gains or loses access to routes, forwards and handlers, and warns if the
file ends a drain or drops saved tags.

If the file is invalid, the node keeps all of its settings, and the command prints the errors and
exits with status 1. Settings that require a restart cause a warning but not a failure.`,
		Example: "  g2g reload\n  g2g reload -o json | jq -r '.[] | select(.status == \"restart\") | .key'",
		Args:    cli.ExactArgs(0),
	}

	f := cli.Output(c)

	c.RunE = func(c *cobra.Command, _ []string) error {
		var changes []api.ChangeView
		var restartHint string
		err := api.Call(c.Context(), a, func(node *api.Client) (err error) {
			changes, err = node.Reload(c.Context())
			node.ReportReload(c.Context(), a, changes, func(api.AccessChange) bool { return true })
			api.UndoneBy(changes, config.Config{}).Warn(a)
			warnOfMissingLists(c.Context(), a, node)
			if len(api.KeysWith(changes, api.ChangeRestart)) > 0 {
				restartHint = node.RestartHint(c.Context(), a.AtDir(node.Dir))
			}
			return err
		})
		if err != nil {
			return err
		}

		a.Note("configuration reloaded; %s changed", health.Count(len(api.KeysWith(changes, api.ChangeApplied)), "setting"))
		if keys := api.KeysWith(changes, api.ChangeRestart); len(keys) > 0 {
			warnRestart(a, restartHint, keys...)
		}

		if len(changes) == 0 && cli.IsTable(f.Value) {
			return nil
		}
		return changeListing().Write(a.Out, f.Value, changes)
	}
	return c
}

// warnOfMissingLists repeats the node's finding about rules without an allow list. A reload accepts such rules, so that
// they can be repaired one at a time.
func warnOfMissingLists(ctx context.Context, a *cli.App, node *api.Client) {
	p, _ := node.Snapshot(ctx) // the result of the reload matters more
	for _, f := range p.Self.Status.Findings {
		if f.Kind == health.NoAllowList {
			a.Warn("%s", f.Message)
			a.Hint("%s", f.Advice)
		}
	}
}

// warnRestart warns that changes to the given settings are not in effect until the user follows hint.
func warnRestart(a *cli.App, hint string, keys ...string) {
	changes := "change"
	if len(keys) > 1 {
		changes = "changes"
	}
	a.Warn("to apply the %s to %s, %s", changes, cli.SettingList(keys), hint)
}

func changeListing() cli.Listing[api.ChangeView] {
	return cli.Listing[api.ChangeView]{
		Columns: []cli.Column[api.ChangeView]{
			{Title: "KEY", Cell: func(c api.ChangeView) string { return cli.SettingName(c.Key) }},
			{
				Title: "OLD", List: true, Cell: func(c api.ChangeView) string { return c.Old },
				Brief: func(c api.ChangeView) string { return briefValue(c.Key, c.Old) },
			},
			{
				Title: "NEW", List: true, Cell: func(c api.ChangeView) string { return c.New },
				Brief: func(c api.ChangeView) string { return briefValue(c.Key, c.New) },
			},
			{Title: "STATUS", Text: true, Cell: func(c api.ChangeView) string {
				if c.Status == api.ChangeOverridden {
					return "overridden by " + c.Origin
				}
				return c.Status
			}},
		},
		Notes: []cli.Column[api.ChangeView]{
			{Title: "added", Cell: func(c api.ChangeView) string { return itemsOnlyIn(c, c.New, c.Old) }},
			{Title: "removed", Cell: func(c api.ChangeView) string { return itemsOnlyIn(c, c.Old, c.New) }},
		},
		Name: func(c api.ChangeView) string { return c.Key },
	}
}

// itemsOnlyIn returns the items of list that other lacks, where the two are the old and new value of c in either
// order. The table may shorten both values, and so hide the difference. It returns "" if list is a single value or
// holds rules.
func itemsOnlyIn(c api.ChangeView, list, other string) string {
	if !strings.Contains(list, ",") || briefValue(c.Key, list) != list {
		return ""
	}
	others := strings.Split(other, ",")
	return strings.Join(cli.Matching(strings.Split(list, ","), func(item string) bool { return !slices.Contains(others, item) }), ", ")
}
