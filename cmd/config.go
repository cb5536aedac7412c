package cmd

import (
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
)

func (a *app) configCommand() *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "config",
		Short: "View and validate the configuration",
		Long:  configHelp(),
	}, a.configViewCommand(), a.configCheckCommand())
}

type settingView struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Origin string `json:"origin"`
}

func (a *app) configViewCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "view",
		Short: "Show the settings that a node would start with",
		Long: `Shows the value of every setting. Each value comes from the first of these sources that sets it: the
flags passed to this command, the current environment, g2g.toml, or the defaults.

This command does not contact the node. A running node may be using different values if it was
started with other flags or environment variables, or if g2g.toml has changed since the node last
loaded the file.`,
		Example: "  g2g config view --origin\n  g2g config view -o json | jq -r '.[] | select(.origin != \"default\") | .key'",
		Args:    cli.ExactArgs(0),
	}
	origin := c.Flags().Bool("origin", false, "show where each value comes from")
	f := cli.Output(c)
	flags := cli.WithNodeFlags(c)
	c.RunE = func(*cobra.Command, []string) error {
		dir, err := a.Dir()
		if err != nil {
			return err
		}
		loaded, err := a.Load(dir, flags.Values())
		if err != nil {
			return err
		}
		views := make([]settingView, 0, len(flags.Keys))
		for _, e := range loaded.Entries() {
			views = append(views, settingView{e.Key, e.Value, e.Origin})
		}
		return settingListing(*origin).Write(a.Out, f.Value, views)
	}
	return c
}

func settingListing(origin bool) cli.Listing[settingView] {
	l := cli.Listing[settingView]{
		Columns: []cli.Column[settingView]{
			{Title: "KEY", Cell: func(s settingView) string { return s.Key }},
			{Title: "VALUE", Cell: func(s settingView) string { return s.Value }},
		},
		Name: func(s settingView) string { return s.Key },
	}
	if origin {
		l.Columns = append(l.Columns, cli.Column[settingView]{Title: "ORIGIN", Cell: func(s settingView) string { return s.Origin }})
	}
	return l
}

func (a *app) configCheckCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "check [FILE]",
		Short: "Validate a configuration file",
		Long: `Validates a configuration file and reports each error with its line and column. FILE defaults to
g2g.toml in the data directory. Exits with status 1 if the file is invalid or cannot be read.`,
		Example: "  g2g config check ./g2g.toml",
		Args:    cli.ExactArgs(0, "FILE"),
	}
	c.RunE = func(_ *cobra.Command, args []string) error {
		file, err := a.configFile(args)
		if err != nil {
			return err
		}
		loaded, err := config.LoadFile(file)
		if err != nil {
			return &cli.Failure{Why: err, Hint: "run g2g help config for a list of settings", Code: cli.ExitFailed}
		}
		a.Note("%s is valid", file)
		for _, warning := range loaded.Config.Warnings() {
			a.Warn("%s", warning)
		}
		return nil
	}
	return c
}

func (a *app) configFile(args []string) (string, error) {
	if len(args) == 1 {
		return args[0], nil
	}
	dir, err := a.Dir()
	if err != nil {
		return "", err
	}
	return filepath.Join(dir, config.FileName), nil
}
