// Package settings implements the commands that view and change one node's settings: config,
// reload, tags and seeds. It defines no setting; node/config does. Routes
// and forwards belong to package routes.
package settings

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/proto/health"
)

// NewConfigCommand returns the config command.
func NewConfigCommand(a *cli.App) *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "config",
		Short: "View, change and validate the configuration",
		Long:  config.Help(),
	}, configViewCommand(a), configSetCommand(a), configUnsetCommand(a), configCheckCommand(a))
}

func configViewCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "view",
		Short: "Show the node's settings",
		Long: `Shows the value of every setting. Each value comes from the first of these sources that sets it:
flags, the environment, g2g.toml, or the defaults.

If the node is running, the command shows the values that it is using, which reflect the flags and
environment that it was started with. A note marks each value that differs from g2g.toml. In JSON,
"pending" is the value that a reload or restart would apply, and "overridden" is a value in the file
that a flag or environment variable replaces.

The table shortens long lists, and only counts routes, forwards and handlers. -o wide shows them all.

If the node is not running, or with --offline or any configuration flag, the command shows the
values that a node would start with, given this command's flags and environment.

If g2g.toml is invalid, the command exits with status 1, after it has shown the values of a running
node.`,
		Example: "  g2g config view --origin\n  g2g config view -o json | jq -r '.[] | select(.origin != \"default\") | .key'",
		Args:    cli.ExactArgs(0),
	}

	origin := c.Flags().Bool("origin", false, "show where each value comes from")
	offline := c.Flags().Bool("offline", false, "do not ask the running node")
	f := cli.Output(c)
	flags := cli.WithNodeFlags(c)

	c.RunE = func(c *cobra.Command, _ []string) (err error) {
		var running api.ConfigView
		if !*offline && len(flags.Values()) == 0 {
			if running, err = runningConfig(c.Context(), a); err != nil {
				return err
			}
		}

		// The file is loaded even if the node is running, so that an invalid file fails the command after the
		// listing.
		settings, loadErr := startupSettings(a, flags.Values())
		if running.Settings != nil {
			settings = running.Settings
		} else if loadErr != nil {
			return loadErr
		}
		if running.Error != "" && loadErr == nil {
			a.Warn("the node cannot reload or restart until this is fixed: %s", running.Error)
		}

		if err := settingListing(*origin).Write(a.Out, f.Value, settings); err != nil {
			return err
		}
		return loadErr
	}
	return c
}

// runningConfig returns the configuration of the running node. It is empty if no node reports one.
func runningConfig(ctx context.Context, a *cli.App) (api.ConfigView, error) {
	running, err := api.Ask(ctx, a, func(node *api.Client) (api.ConfigView, error) { return node.Config(ctx) })
	switch {
	case errors.Is(err, api.ErrNoNode):
		return api.ConfigView{}, nil
	case errors.Is(err, api.ErrUnsupported):
		return api.ConfigView{}, err
	case err != nil && ctx.Err() == nil:
		a.Warn("showing the settings that a node would start with: %s", cli.Reason(err))
		return api.ConfigView{}, nil
	}
	return running, err
}

// startupSettings returns the settings that a node would start with.
func startupSettings(a *cli.App, flags config.Values) (settings []api.SettingView, err error) {
	dir, err := a.Dir()
	if err != nil {
		return nil, err
	}
	loaded, err := a.Load(dir, flags)
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		a.Hint("the data directory %s does not exist, so these settings do not come from a file", dir)
	}
	for _, e := range loaded.Entries() {
		settings = append(settings, api.SettingView{Key: e.Key, Value: e.Value, Origin: e.Origin})
	}
	return settings, nil
}

// settingListing returns the output of g2g config view.
func settingListing(withOrigin bool) cli.Listing[api.SettingView] {
	type column = cli.Column[api.SettingView]
	l := cli.Listing[api.SettingView]{
		Columns: []column{
			{Title: "KEY", Cell: func(s api.SettingView) string { return cli.SettingName(s.Key) }},
			{
				Title: "VALUE", List: true, Cell: func(s api.SettingView) string { return s.Value },
				Brief: func(s api.SettingView) string { return briefValue(s.Key, s.Value) },
			},
			{Title: "NOTE", Optional: true, Wide: true, Cell: settingNote},
		},
		Notes: []column{{Title: "note", Cell: settingNote}},
		Name:  func(s api.SettingView) string { return s.Key },
	}
	if withOrigin {
		l.Columns = slices.Insert(l.Columns, 2, column{Title: "ORIGIN", Brief: briefOrigin, Cell: func(s api.SettingView) string { return s.Origin }})
	}
	return l
}

// briefValue returns the value of a setting, or only the number of its routes, forwards or handlers.
func briefValue(key, value string) string {
	var c config.Config
	if value == "" || c.SetTables(key, value) != nil {
		return value
	}
	return health.Count(len(c.Routes)+len(c.Forwards)+len(c.On), "rule")
}

// briefOrigin returns the origin of a setting, without the directory of a file.
func briefOrigin(s api.SettingView) string {
	if path, ok := strings.CutPrefix(s.Origin, "file "); ok {
		return "file " + filepath.Base(path)
	}
	return s.Origin
}

// settingNote describes how a running node's setting differs from g2g.toml.
func settingNote(s api.SettingView) string {
	switch {
	case s.Pending != nil && s.Reloadable:
		return fmt.Sprintf("%q after g2g reload", *s.Pending)
	case s.Pending != nil:
		return fmt.Sprintf("%q after a restart", *s.Pending)
	case s.Overridden != nil:
		return fmt.Sprintf("overrides %q in %s", *s.Overridden, config.FileName)
	}
	return ""
}
