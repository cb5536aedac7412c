package cmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/store"
)

func (a *app) initCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "init",
		Short: "Found a network of one",
		Long: `Founds a network of one node: makes its folder with an identity, the founder key and a commented g2g.toml. Where the
node's addresses are known it prints a first server token and client token, which are kept nowhere.

The node runs without the founder key: move it to a safe place, or have it written there by --founder-key-out.

A folder that belongs to a network is refused. --force gives that network up: its founder key, state and g2g.toml are
put away, and its tokens are void. The identity stays.`,
		Example: `  g2g init
  g2g init --dir a --name node-a --listen 127.0.0.1:0 --register 127.0.0.1:0
  g2g init --founder-key-out /media/safe/founder.key
  g2g init --dry-run`,
		Args: cli.ExactArgs(0),
	}
	var o local.FoundOptions
	c.Flags().StringVar(&o.Network, "network", "", "a name for the network, shown to people")
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "only say what would be made")
	c.Flags().BoolVar(&o.Force, "force", false, "give up the network that the folder belongs to; needs --yes")
	c.Flags().StringVar(&o.KeyOut, "founder-key-out", "", "write the founder key to this new file instead of the folder; - is stdout, and all else goes to stderr")
	sure := c.Flags().Bool("yes", false, "yes, give it up")
	f := cli.Output(c)
	flags := cli.WithNodeFlags(c, "log-format")
	cli.MustComplete(c, "network", cobra.NoFileCompletions)
	c.RunE = func(c *cobra.Command, _ []string) error {
		if o.Force && !*sure && !o.DryRun {
			return cli.WrongUsage("--force gives up the network in the folder for good, with its founder key and tokens", "if that is meant, add --yes")
		}
		dir, err := a.Dir()
		if err != nil {
			return err
		}
		loaded, err := a.Load(dir, flags.Values())
		if err != nil {
			return err
		}
		_, before := os.Lstat(filepath.Join(dir, config.FileName))
		keep, err := a.keyKeeper(o)
		if err != nil {
			return err
		}
		made, err := a.foundAt(c.Context(), dir, loaded, o, flags.Values())
		if err = keep(&made, err); err != nil {
			return foundFailure(err, dir)
		}
		made.Dir, made.DryRun = dir, o.DryRun
		if before == nil && !o.Force && len(flags.Values()) > 0 {
			a.Hint("%s was there and stays as it is: put what the flags say into it, the node will not know them", config.FileName)
		}
		return a.tellFounded(made, f.Value, loaded.Config)
	}
	return c
}

// foundAt founds a network in a folder. A node that waits there for one founds it itself.
func (a *app) foundAt(ctx context.Context, dir string, loaded config.Loaded, o local.FoundOptions, flags config.Values) (api.FoundedView, error) {
	if o.Force || o.DryRun {
		return local.Found(dir, loaded.Config, o)
	}
	node, err := api.Dial(ctx, dir)
	if errors.Is(err, api.ErrNoNode) {
		return local.Found(dir, loaded.Config, o)
	}
	if err != nil {
		return api.FoundedView{}, err
	}
	defer node.Close()
	if len(flags) > 0 {
		return api.FoundedView{}, settledBefore(dir)
	}
	return node.Found(ctx, o.Network)
}

// foundFailure says what stands in the way.
func foundFailure(err error, dir string) error {
	if !cli.HasNetwork(err) {
		return err
	}
	there := folderContents(dir)
	if there == "" {
		return err
	}
	return &cli.Failure{
		Why:  fmt.Errorf("%w; in %s: %s", err, dir, there),
		Hint: "run it: g2g serve --dir " + cli.ShellWord(dir) + "; or take another folder: --dir DIR", Code: cli.ExitFailed,
	}
}

// folderContents names the files that a node keeps and that are in a folder.
func folderContents(dir string) string {
	var there []string
	for _, name := range []string{store.IdentityFile, store.FounderFile, config.FileName, store.StateFile} {
		if _, err := os.Lstat(filepath.Join(dir, name)); err == nil {
			there = append(there, name)
		}
	}
	return cli.List(there)
}

func (a *app) tellFounded(m api.FoundedView, f string, c config.Config) error {
	fields := []cli.Field{{Label: "name", Value: m.Name}, {Label: "id", Value: m.ID}, {Label: "network", Value: cli.Named(m.Network, m.NetworkName)}}
	for _, file := range m.Files {
		fields = append(fields, cli.Field{Label: "file", Value: file})
	}
	if m.ServerToken != "" {
		fields = append(fields, cli.Field{Label: "server token", Value: m.ServerToken}, cli.Field{Label: "client token", Value: m.ClientToken})
	}
	if m.DryRun {
		fields = fields[3:] // keys are made by chance: there are none yet
	}
	out := a.Out
	if m.KeyOut == "-" {
		out = a.Err
	}
	if err := cli.WriteObject(out, f, m, m.Name, fields); err != nil {
		return err
	}
	if m.DryRun {
		a.Note("nothing was made: this was a dry run")
		return nil
	}
	if m.ServerToken == "" {
		a.Note("no tokens yet: with %s the addresses are known only once the node runs; mint them then: g2g nominate%s",
			c.Register.Listen, a.AtDir(m.Dir))
	} else {
		a.Note("the tokens hold for %s, for one node each, and are shown only now", cli.Span(time.Duration(m.TokenTTLS)*time.Second))
	}
	next := "g2g serve"
	if m.Running {
		next = "g2g nominate"
	}
	key := "move founder.key to a safe place"
	if m.KeyOut != "" {
		key = "keep its founder key safe: the node has none"
	}
	a.Note("founded a network; %s; next: %s%s", key, next, a.AtDir(m.Dir))
	return nil
}
