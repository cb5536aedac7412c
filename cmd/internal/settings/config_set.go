package settings

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/config"
)

const configEditHelp = `

The command validates the result before it replaces the file, and keeps the file's comments, mode
and owner. If the node is running, the command then reloads it, which also applies any other changes
in the file. If the node rejects the result, the file is restored. The status is one of:

  applied      the new value is in effect
  restart      the new value takes effect when the node restarts; see "g2g restart"
  overridden   the node was started with a flag or environment variable that overrides the file
  saved        only the file was changed, for example because the node is not running

Without --no-reload, the exit status is 1 if the running node cannot reload, or if a flag or variable
overrides the value that you set. The file keeps the change.`

func configSetCommand(a *cli.App) *cobra.Command {
	return configEditCommand(a, &cobra.Command{
		Use:   "set KEY VALUE...",
		Short: "Change a setting in g2g.toml and apply it",
		Long: `Sets a key in g2g.toml. A list takes several values, which replace all of the old ones, or "" to
make it empty. To change single tags, use "g2g tags set --save". For routes, forwards and handlers,
use "g2g route", "g2g forward" and "g2g handler".` + configEditHelp,
		Example: "  g2g config set log.level debug\n  g2g config set tags zone=eu tier=web",
		Args: func(c *cobra.Command, args []string) error {
			return cli.ExactArgs(2, "KEY", "VALUE")(c, args[:min(len(args), 2)])
		},
	}, func(args []string) (config.Edit, error) { return config.Set(args[0], args[1:]...) })
}

func configUnsetCommand(a *cli.App) *cobra.Command {
	return configEditCommand(a, &cobra.Command{
		Use:     "unset KEY",
		Short:   "Restore a setting's default value",
		Long:    "Removes a key from g2g.toml, so that the node uses its default value." + configEditHelp,
		Example: "  g2g config unset log.level",
		Args:    cli.ExactArgs(1, "KEY"),
	}, func(args []string) (config.Edit, error) { return config.Unset(args[0]) })
}

// editView is the result of g2g config set or unset.
type editView struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Status string `json:"status"`
	File   string `json:"file"`

	unused error // why the running node will not use the value, even after a restart
}

// configEditCommand adds the flags and the action to c, whose first argument is the key that it edits, and returns
// c.
func configEditCommand(a *cli.App, c *cobra.Command, parse func(args []string) (config.Edit, error)) *cobra.Command {
	noReload := c.Flags().Bool("no-reload", false, "change only the file")
	f := cli.Output(c)
	c.ValidArgsFunction = completeSettings
	c.RunE = func(c *cobra.Command, args []string) error {
		edit, err := parse(args)
		if err != nil {
			return cli.WrongUsage(err.Error(), "run g2g help config for a list of settings")
		}
		v, err := editConfig(c.Context(), a, cli.SettingKey(args[0]), edit, !*noReload)
		if err != nil {
			return err
		}
		err = cli.WriteObject(a.Out, f.Value, v, v.Key, []cli.Field{
			{Label: "key", Value: cli.SettingName(v.Key)}, {Label: "value", Value: v.Value}, {Label: "status", Value: v.Status},
		})

		// Removing a key that a flag overrides is how a setting moves out of the file.
		movedOut := c.Name() == "unset" && v.Status == api.ChangeOverridden
		switch {
		case v.unused == nil:
		case movedOut:
			a.Warn("%s", v.unused)
		default:
			return &cli.Failure{Why: v.unused, Hint: "the file was changed; to do only that, pass --no-reload", Code: cli.ExitFailed}
		}
		return err
	}
	return c
}

// editConfig applies an edit of the setting key to g2g.toml and, if reload is set, to the running node. The result
// says how far the change has taken effect.
func editConfig(ctx context.Context, a *cli.App, key string, edit config.Edit, reload bool) (editView, error) {
	file, err := local.EditConfig(ctx, a)
	if err != nil {
		return editView{}, err
	}
	defer file.Close()

	data, loaded, err := file.Apply(ctx, a, edit)
	if err == nil && reload && key == "name" {
		err = checkNameFree(ctx, a, loaded.Config.Name)
	}
	if err == nil && !bytes.Equal(data, file.Original) {
		err = file.Write(data)
	}
	if err != nil {
		return editView{}, err
	}

	for _, warning := range loaded.Config.Warnings() {
		a.Warn("%s", warning)
	}

	entries := loaded.Entries()
	entry := entries[slices.IndexFunc(entries, func(e config.Entry) bool { return e.Key == key })]
	v := editView{Key: key, Value: entry.Value, Status: api.ChangeSaved, File: file.Path}

	if reload {
		err = api.Call(ctx, a, func(node *api.Client) error { return applyEdit(ctx, a, node, file, &v) })
	} else {
		dir, _ := a.Dir() // EditConfig has resolved it
		if advice, _ := api.Ask(ctx, a, func(node *api.Client) (string, error) { return rejectsAsOutdated(ctx, node), nil }); advice != "" {
			a.Warn("the running node cannot reload this file: %s", advice)
		} else {
			a.Note("to apply the change to a running node, run g2g reload%s", a.AtDir(dir))
		}
	}
	switch {
	case errors.Is(err, api.ErrNoNode):
		a.Note("the node is not running; the change takes effect when it starts")
	case errors.Is(err, local.ErrRejected):
		return v, err
	case err != nil:
		return v, file.NotInEffect(err)
	}

	if before, _ := file.Settings(); len(loaded.Config.Tags) > 0 { // with an empty list, the user wants no tags
		warnOfDroppedTags(a, before.Tags, loaded.Config.Tags)
	}
	return v, nil
}

// checkNameFree is [api.Client.CheckNameFree], and returns nil if the node is not running.
func checkNameFree(ctx context.Context, a *cli.App, name string) error {
	err := api.Call(ctx, a, func(node *api.Client) error { return node.CheckNameFree(ctx, name) })
	if errors.Is(err, api.ErrNoNode) {
		return nil
	}
	return err
}

// rejectsAsOutdated returns the advice to restart the node if it is outdated and rejects g2g.toml, and otherwise "".
func rejectsAsOutdated(ctx context.Context, node *api.Client) string {
	if advice := node.Outdated(ctx); advice != "" {
		if running, _ := node.Config(ctx); running.Error != "" {
			return advice
		}
	}
	return ""
}

// applyEdit reloads the node and sets the status of the edited setting.
func applyEdit(ctx context.Context, a *cli.App, node *api.Client, file *local.ConfigFile, v *editView) error {
	running, err := node.Config(ctx)
	if err != nil {
		return err
	}
	if !running.Reloadable {
		v.unused = errors.New("the running node is embedded in a program that does not support reloading and may not read the file")
		return nil
	}

	changes, err := file.Reload(ctx, a, node, v.Key)
	if err == nil {
		// The user asked for no change of access, so any that the reload applied is a warning.
		node.ReportReload(ctx, a, changes, func(api.AccessChange) bool { return false })
		running, err = node.Config(ctx)
	}
	if err != nil {
		return err
	}

	switch s, known := running.Setting(v.Key); {
	case !known:
		return api.TooOld("the setting " + v.Key)
	case s.Pending != nil:
		v.Status = api.ChangeRestart
		warnRestart(a, node.RestartHint(ctx, a.AtDir(node.Dir)), v.Key)
	case s.Value != v.Value:
		v.Status = api.ChangeOverridden
		v.unused = fmt.Errorf("the node still uses %q from %s", s.Value, s.Origin)
	default:
		v.Status = api.ChangeApplied
	}

	switch v.Key {
	case tagsKey:
		tags, _ := node.ChangeTags(ctx, nil, nil) // only lists the tags, and an error only costs the hints
		for _, t := range cli.Matching(tags, func(t api.TagView) bool { return t.Origin == originSet }) {
			a.Hint("%s=%s from g2g tags set stays in effect; to remove it, run g2g tags remove %[1]s%[3]s", t.Key, t.Value, a.AtDir(node.Dir))
		}
	case "relay.use":
		warnUnusableRelays(ctx, a)
	}
	return nil
}

// completeSettings offers the keys that g2g config set accepts.
func completeSettings(_ *cobra.Command, args []string, _ string) (keys []cobra.Completion, _ cobra.ShellCompDirective) {
	for _, k := range config.Keys() {
		// Unset serves as a test of whether the key can be edited.
		if _, err := config.Unset(k.Path); err == nil && len(args) == 0 {
			keys = append(keys, cli.SettingName(k.Path))
		}
	}
	return keys, cobra.ShellCompDirectiveNoFileComp
}

// warnUnusableRelays warns about the members in relay.use that are unknown or do not offer to relay.
func warnUnusableRelays(ctx context.Context, a *cli.App) {
	p, err := api.Fetch(ctx, a)
	if err != nil {
		return // the setting is in effect regardless
	}
	for _, use := range p.Self.Status.Relay.Use {
		offers := func(peer api.PeerView) bool {
			return (peer.Name == use || peer.ID == use) && peer.OffersRelay && peer.State == api.StateAlive
		}
		if use != config.RelayAuto && !slices.ContainsFunc(p.Peers, offers) {
			a.Warn("this node lists no live peer %s that offers to relay", use)
		}
	}
}
