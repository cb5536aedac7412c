package setup

import (
	"context"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/naming"
	"github.com/g2g-net/g2g/pki"
)

const proxyKey = "outbound.proxy"

// A settingFlag is a flag of g2g init or g2g join that sets a configuration key.
type settingFlag struct {
	name   string // with its dashes
	key    config.Key
	values []string
	shown  string // the values in canonical form, without credentials
	edit   config.Edit
}

// settingFlags returns the given flags. It warns of those that are invalid, and omits them.
func settingFlags(a *cli.App, given config.Values) (flags []settingFlag) {
	keys := config.Keys()
	for _, name := range cli.KeysOf(given) {
		key := keys[slices.IndexFunc(keys, func(k config.Key) bool { return k.Path == cli.SettingKey(name) })]
		f := settingFlag{name: "--" + key.Flag, key: key, values: given[name]}
		if len(f.values) == 0 {
			f.values = []string{""} // how g2g config set takes an empty list
		}

		edit, err := config.Set(name, f.values...)
		if err != nil {
			a.Warn("%s was not applied, and is invalid: %v", f.name, err)
			continue
		}

		f.edit = edit
		f.shown = f.canonical()
		flags = append(flags, f)
	}
	return flags
}

// warnOfUnappliedFlags warns of each flag whose value the node in dir does not have, and says how to apply it. It is for
// a command that has left g2g.toml as it was.
func warnOfUnappliedFlags(ctx context.Context, a *cli.App, dir string, given config.Values) {
	flags := settingFlags(a, given)
	if len(flags) == 0 {
		return
	}

	file, err := local.OpenConfig(ctx, dir)
	if err != nil {
		a.Warn("the configuration flags were not applied: %s", cli.Reason(err))
		return
	}
	defer file.Close()

	// The environment is left out, because the node need not have that of this command.
	settings, err := file.Settings()
	if err != nil {
		a.Warn("the configuration flags were not applied: %s", cli.Reason(err))
		return
	}

	// A stopped node reports no settings.
	var restartHint string
	running, _ := api.Ask(ctx, a, func(node *api.Client) (api.ConfigView, error) {
		restartHint = node.RestartHint(ctx, a.AtDir(dir))
		return node.Config(ctx)
	})

	var unsaved []settingFlag
	for _, f := range flags {
		saved := f.isSavedIn(settings)
		current, isRunning := running.Setting(f.key.Path)
		inEffect := !isRunning || f.matches(current.Value)
		overridden := isRunning && current.Origin != "default" && !current.FromFile()

		switch {
		case inEffect && (saved || overridden):
		case overridden:
			a.Warn("%s was not applied; the running node takes that setting from %s, so change it there, then stop and start the node",
				f.name, current.Origin)
		case !saved:
			unsaved = append(unsaved, f)
		case current.Reloadable:
			a.Warn("%s is saved but not in effect; to apply it, run g2g reload%s", f.name, a.AtDir(dir))
		default:
			a.Warn("%s is saved but not in effect; to apply it, %s", f.name, restartHint)
		}
	}

	warnOfUnsaved(a, dir, file, unsaved)
}

// warnOfUnsaved prints the command that saves each flag. It orders the commands so that each leaves a valid file, because
// one flag may take the port that another frees.
func warnOfUnsaved(a *cli.App, dir string, file *local.ConfigFile, flags []settingFlag) {
	data := file.Original
	for len(flags) > 0 {
		next := slices.IndexFunc(flags, func(f settingFlag) bool {
			_, _, err := f.edit.Apply(data, file.Path)
			return err == nil
		})
		if next < 0 {
			break
		}

		f := flags[next]
		data, _, _ = f.edit.Apply(data, file.Path)
		flags = slices.Delete(flags, next, next+1)
		a.Warn("%s was not saved; to apply it, %s", f.name, f.advice(a.AtDir(dir)))
	}

	for _, f := range flags {
		_, _, err := f.edit.Apply(data, file.Path)
		a.Warn("%s was not saved, and g2g config set would refuse it; edit %s instead: %v", f.name, config.FileName, err)
	}
}

// canonical returns the flag's values as a node would display them.
func (f settingFlag) canonical() string {
	switch {
	case f.key.Path == proxyKey:
		return f.valueIn(config.Config{Outbound: config.Outbound{Proxy: f.values[0]}})
	case f.key.Type == config.Address, f.key.Type == config.Addresses:
		return strings.Join(cli.Map(f.values, pki.CleanAddress), ",")
	case f.key.Path == "name":
		return naming.FoldName(f.values[0])
	}
	return strings.Join(f.values, ",")
}

// valueIn returns the flag's setting in c, as a node displays it.
func (f settingFlag) valueIn(c config.Config) string {
	entries := config.Loaded{Config: c}.Entries()
	return entries[slices.IndexFunc(entries, func(e config.Entry) bool { return e.Key == f.key.Path })].Value
}

// isSavedIn reports whether c already has the flag's value.
func (f settingFlag) isSavedIn(c config.Config) bool {
	if f.key.Path == proxyKey {
		return c.Outbound.Proxy == f.values[0] // the displayed value lacks the credentials
	}
	return f.matches(f.valueIn(c))
}

// matches reports whether a displayed value is that of the flag.
func (f settingFlag) matches(value string) bool {
	if f.key.Type != config.Tags {
		return value == f.shown
	}

	// The order of tags has no meaning.
	got := slices.Sorted(strings.SplitSeq(value, ","))
	want := slices.Sorted(strings.SplitSeq(f.shown, ","))
	return slices.Equal(got, want)
}

// advice returns how to save the flag. The argument atDir is the --dir of the command, if any.
func (f settingFlag) advice(atDir string) string {
	command := "run g2g config set " + cli.SettingName(f.key.Path) + " "
	if f.key.Path == proxyKey && f.shown != f.values[0] {
		return "put its value, which has credentials, in place of URL and " + command + "URL" + atDir
	}
	return command + strings.Join(cli.Map(f.values, cli.ShellWord), " ") + atDir
}
