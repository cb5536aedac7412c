// Package setup implements the commands that install and maintain the local node: init, join, leave, restart, backup,
// restore and generate. It starts a node only for the duration of a join; package serve runs one. Admitting other
// nodes belongs to package members, and the format of backups to node/store.
package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/proto/health"
)

const initHelp = `Creates a network with this node as its first member, and sets up the data directory with an
identity key, the network's founder key and a commented g2g.toml. Run "g2g serve" afterward to start
the node.

With -o wide, -o json or -o jsonl, and if the node's addresses are already known, the command also
issues and prints two join tokens, one for server mode and one for client mode. Tokens are not stored
and cannot be shown again; "g2g nominate" issues more.

Anyone who has the founder key can evict any member. The node runs without this key, so move
founder.key to a safe place, or use --founder-key-out to save it outside the data directory. With
"--founder-key-out -", all output except the key goes to stderr. The key is lost if stdout is, so in
a container or over SSH use "g2g founder-key export" instead.

The command exits with status 1 if the data directory already belongs to a network. To abandon that
network, pass --force and --yes. The command then archives the old founder key, state and g2g.toml.
The node keeps its identity, and only the samples that it loaded itself. Tokens that the node issued
stop working, except for standing (reusable) tokens.`

// NewInitCommand returns the init command.
func NewInitCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "init",
		Short: "Create a new network",
		Long:  initHelp,
		Example: `  g2g init
  g2g init --dir a --name node-a --listen 127.0.0.1:0 --register 127.0.0.1:0
  g2g init --founder-key-out /media/safe/founder.key
  g2g init --dry-run`,
		Args: cli.ExactArgs(0),
	}

	var o local.FoundOptions
	addFoundFlags(c, &o)
	yes := c.Flags().Bool("yes", false, "confirm --force")
	f := cli.Output(c)
	flags := cli.WithNodeFlags(c, "log-format")

	c.RunE = func(c *cobra.Command, _ []string) error {
		if o.Force && !*yes && !o.DryRun {
			return cli.WrongUsage("--force abandons the node's current network, including its founder key and tokens",
				"to confirm, add --yes")
		}

		// Tokens are secrets, and the default output often ends up in a log.
		o.WithTokens = f.Value != cli.AsTable && f.Value != cli.AsName

		dir, err := a.Dir()
		if err != nil {
			return err
		}
		loaded, err := a.Load(dir, flags.Values())
		if err != nil {
			return err
		}

		_, statErr := os.Lstat(filepath.Join(dir, config.FileName))
		writesConfig := statErr != nil || o.Force
		const rootDepth = 1
		if err := local.CheckNew(loaded.Config, api.ModeServer, rootDepth, writesConfig); err != nil {
			return err
		}

		finishKeyOut, err := prepareKeyOut(a, o)
		if err != nil {
			return err
		}
		founded, err := foundAt(c.Context(), a, dir, loaded, o, flags.Values())
		if err = finishKeyOut(&founded, err); err != nil {
			if cli.HasNetwork(err) {
				warnOfUnappliedFlags(c.Context(), a, dir, flags.Values())
			}
			return foundFailure(err, dir)
		}

		warnOfFileSystem(a, dir)
		founded.Dir, founded.DryRun = dir, o.DryRun
		if !o.DryRun && writesConfig {
			finishConfig(c.Context(), a, dir, loaded)
		}
		if !writesConfig {
			warnOfUnappliedFlags(c.Context(), a, dir, flags.Values())
		}
		return reportFounded(a, founded, o.WithTokens, f.Value, loaded.Config)
	}
	return c
}

// addFoundFlags adds the flags that set o.
func addFoundFlags(c *cobra.Command, o *local.FoundOptions) {
	c.Flags().StringVar(&o.Network, "network", "", "display name of the network")
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "show what would be created without changing anything")
	c.Flags().BoolVar(&o.Force, "force", false, "abandon the node's current network and create a new one (requires --yes)")
	c.Flags().StringVar(&o.KeyOut, "founder-key-out", "",
		"save the founder key to this new file instead of the data directory (- for stdout)")
	cli.MustComplete(c, "network", cobra.NoFileCompletions)
}

// warnOfFileSystem warns if the data directory's file system cannot make changes durable.
func warnOfFileSystem(a *cli.App, dir string) {
	if warning := store.SyncWarning(dir); warning != "" {
		a.Warn("%s", warning)
	}
}

// foundAt creates a network in dir. If a node is running there, that node creates it.
func foundAt(
	ctx context.Context, a *cli.App, dir string, loaded config.Loaded, o local.FoundOptions, flags config.Values,
) (api.FoundedView, error) {
	if o.Force || o.DryRun {
		return local.Found(dir, loaded.Config, o)
	}
	node, err := api.OpenDir(ctx, dir)
	if errors.Is(err, api.ErrNoNode) {
		return local.Found(dir, loaded.Config, o)
	}
	if err != nil {
		return api.FoundedView{}, err
	}
	defer node.Close()
	if len(flags) > 0 {
		if err := refuseFlags(ctx, a, node, flags); err != nil {
			return api.FoundedView{}, err
		}
	}
	return node.Found(ctx, o.Network, o.WithTokens)
}

// foundFailure adds the existing files and a hint to the error for a node that has a network.
func foundFailure(err error, dir string) error {
	if !cli.HasNetwork(err) {
		return err
	}
	files := existingFiles(dir)
	if files == "" {
		return err
	}
	return &cli.Failure{
		Why: fmt.Errorf("%w; %s contains %s", err, dir, files),
		Hint: "start the existing node with " + cli.ServeCommand(dir, " --dir "+cli.ShellWord(dir)) +
			", or choose another data directory with --dir", Code: cli.ExitFailed,
	}
}

// existingFiles lists the node's files that exist in dir.
func existingFiles(dir string) string {
	var names []string
	for _, name := range []string{store.IdentityFile, store.FounderFile, config.FileName, store.StateFile} {
		if _, err := os.Lstat(filepath.Join(dir, name)); err == nil {
			names = append(names, name)
		}
	}
	return cli.List(names)
}

// reportFounded prints the network that g2g init has created, or would create in a dry run, and what to do next.
func reportFounded(a *cli.App, founded api.FoundedView, withTokens bool, format string, cfg config.Config) error {
	fields := []cli.Field{
		{Label: "name", Value: founded.Name}, {Label: "id", Value: founded.ID},
		{Label: "network", Value: founded.Network}, {Label: "network name", Value: founded.NetworkName},
	}
	for _, file := range founded.Files {
		fields = append(fields, cli.Field{Label: "file", Value: file})
	}

	out, stream := a.Out, "standard output"
	if founded.KeyOut == "-" {
		out, stream = a.Err, "standard error"
	}

	if withTokens && founded.ServerToken != "" {
		fields = append(fields,
			cli.Field{Label: "server token", Value: founded.ServerToken}, cli.Field{Label: "client token", Value: founded.ClientToken})
	}
	if founded.DryRun {
		fields = fields[4:] // keys are random, so a dry run omits the four fields that identify node and network
	}

	if err := cli.WriteObject(out, format, founded, founded.Name, fields); err != nil {
		if founded.DryRun {
			return err
		}
		return fmt.Errorf("the network was created in %s, but the result could not be printed: %w", founded.Dir, err)
	}

	if founded.DryRun {
		a.Note("dry run: nothing was created")
		return nil
	}

	if withTokens && founded.ServerToken == "" {
		a.Note("no tokens were issued because the node's address is not known until it starts listening on %s; "+
			"start the node, then run g2g nominate%s",
			cfg.Register.Listen, a.AtDir(founded.Dir))
	} else if withTokens {
		life := time.Duration(founded.TokenTTLS) * time.Second
		a.Note("wrote two secret join tokens to %s; each admits one node, expires in %s (at %s) and will not be shown again",
			stream, health.Span(life), cli.Moment(new(time.Now().Add(life))))
	}

	next := cli.ServeCommand(founded.Dir, a.AtDir(founded.Dir))
	if founded.Running {
		next = "g2g nominate" + a.AtDir(founded.Dir)
	}
	keyAdvice := "move founder.key to a safe place"
	if founded.KeyOut != "" {
		keyAdvice = "keep the founder key safe, because the node has no copy"
	}
	a.Note("created a network; %s; next: %s", keyAdvice, next)
	return nil
}

// prepareKeyOut creates the file for --founder-key-out before the key exists, so that an unusable path fails
// early. Call finish with the result of creating the network: it moves the key out of the data directory, or on
// error removes the file.
func prepareKeyOut(a *cli.App, o local.FoundOptions) (finish func(made *api.FoundedView, err error) error, err error) {
	if o.KeyOut == "" || o.DryRun {
		return func(_ *api.FoundedView, err error) error { return err }, nil
	}

	to := a.Out
	flush := func() error { return nil }
	discard := func() error { return nil }
	if o.KeyOut != "-" {
		file, err := os.OpenFile(o.KeyOut, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		if err == nil {
			if err = store.RestrictAccess(o.KeyOut); err != nil {
				err = errors.Join(err, file.Close(), os.Remove(o.KeyOut))
			}
		}
		if err != nil {
			return nil, fmt.Errorf("create the founder key file: %w", err)
		}

		to = file
		flush = func() error { return errors.Join(file.Sync(), file.Close()) }
		discard = func() error { return errors.Join(file.Close(), os.Remove(o.KeyOut)) }
	}

	return func(made *api.FoundedView, err error) error {
		if err != nil {
			return errors.Join(err, discard())
		}
		made.KeyOut = o.KeyOut
		return moveKey(made, to, flush)
	}, nil
}

// moveKey writes the founder key to its destination and calls flush. It then removes the key from the data
// directory, and updates the list of files in founded.
func moveKey(founded *api.FoundedView, to io.Writer, flush func() error) error {
	i := slices.IndexFunc(founded.Files, func(file string) bool { return filepath.Base(file) == store.FounderFile })
	if i < 0 {
		return errors.New("the network was created, but the node did not report the location of the founder key")
	}
	key, err := os.ReadFile(founded.Files[i])
	if err == nil {
		_, err = to.Write(key)
	}
	if err = errors.Join(err, flush()); err == nil {
		err = os.Remove(founded.Files[i])
	}
	if err != nil {
		return fmt.Errorf("the network was created, but the founder key could not be moved from %s: %w", founded.Files[i], err)
	}
	founded.Files = slices.Delete(founded.Files, i, i+1)
	if founded.KeyOut != "-" {
		founded.Files = append(founded.Files, founded.KeyOut)
	}
	return nil
}
