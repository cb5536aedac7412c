package settings

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/store"
)

func configCheckCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "check [FILE]",
		Short: "Validate a configuration file",
		Long: `Validates a configuration file and reports each error with its line and column. FILE defaults to
g2g.toml in the data directory. Exits with status 1 if the file is invalid or cannot be read, if the
node could not start with it, or if a rule lacks its allow list. To check another file for a
particular node, pass --dir.

Before an upgrade, run this command with the new binary. It also fails if the new release would
refuse members that the running node accepts, or if a rule in that node's environment lacks its list.

The command otherwise ignores environment variables and the state of this machine, such as ports that
other programs use. "g2g doctor" checks those.`,
		Example: "  g2g config check ./g2g.toml",
		Args:    cli.ExactArgs(0, "FILE"),
	}

	c.RunE = func(c *cobra.Command, args []string) error {
		if len(args) == 1 {
			return checkConfig(c.Context(), a, args[0], fileLoader(args[0]))
		}

		dir, err := a.Dir()
		if err != nil {
			return err
		}
		file := filepath.Join(dir, config.FileName)
		if _, err := os.Lstat(filepath.Join(dir, store.IdentityFile)); err != nil {
			return checkConfig(c.Context(), a, file, fileLoader(file))
		}

		// A node needs no file, and runs with the defaults then.
		noEnvironment := func(string) string { return "" }
		return checkConfig(c.Context(), a, file, func() (config.Loaded, error) { return config.Load(dir, noEnvironment, nil) })
	}
	return c
}

func fileLoader(file string) func() (config.Loaded, error) {
	return func() (config.Loaded, error) { return config.LoadFile(file) }
}

// checkConfig returns an error unless a node could start with the settings of file, which load reads.
func checkConfig(ctx context.Context, a *cli.App, file string, load func() (config.Loaded, error)) error {
	loaded, err := cli.Await(ctx, load)
	if errors.Is(err, cli.ErrInterrupted) {
		return err
	}
	if err != nil {
		return &cli.Failure{Why: err, Hint: "run g2g help config for a list of settings", Code: cli.ExitFailed}
	}

	// Check the file for the node in the data directory if the file is its own or --dir names that node.
	dir, err := a.Dir()
	isOwn := err == nil && sameFile(file, filepath.Join(dir, config.FileName))
	isNamed := err == nil && a.DirFlag != ""

	var member local.Membership
	missing := local.MissingLists(loaded, a.AtDir(dir))
	if isOwn || isNamed {
		if err := checkUpgrade(ctx, a, dir); err != nil {
			return err
		}
		member = local.StartingMembership(ctx, dir)
		missing = append(missing, local.MissingListsOfEnvironment(ctx, dir)...)
	}
	if isOwn {
		if err := a.CheckConfigLoss(dir); err != nil {
			return err
		}
	}

	memberWarning, err := member.CheckConfig(loaded.Config)
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	if err := local.RejectMissingLists(missing); err != nil {
		return err
	}

	if _, err := os.Lstat(file); err == nil {
		a.Note("%s is valid", file)
	} else {
		a.Note("%s does not exist, and the default settings are valid", file)
	}
	for _, warning := range append(loaded.Config.Warnings(), memberWarning) {
		if warning != "" {
			a.Warn("%s", warning)
		}
	}
	return nil
}

// checkUpgrade is [api.CheckUpgrade], but only warns if the node cannot be asked. The file of a node that hangs, or
// that belongs to another user, can then still be checked.
func checkUpgrade(ctx context.Context, a *cli.App, dir string) error {
	err := api.CheckUpgrade(ctx, dir)
	if code := cli.CodeOf(err); code == cli.ExitUnreachable || code == cli.ExitRefused {
		a.Warn("cannot check the releases of the running node and its peers: %s", cli.Reason(err))
		return nil
	}
	return err
}

// sameFile reports whether two paths name one file, which need not exist if they are equal.
func sameFile(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return a == b || errA == nil && errB == nil && os.SameFile(infoA, infoB)
}
