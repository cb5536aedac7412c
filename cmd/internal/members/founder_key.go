package members

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// NewFounderKeyCommand returns the founder-key command.
func NewFounderKeyCommand(a *cli.App) *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "founder-key",
		Short: "Move the founder key to secure storage",
	}, &cobra.Command{
		Use:   "export",
		Short: "Print the founder key",
		Long: `Prints the founder key in the data directory to stdout, for example to copy it out of a container.
The key stays in place. After you have stored the copy, run "g2g founder-key remove".

Anyone who has the founder key can admit or evict any node. In the example, "set -C" keeps the
shell from overwriting an existing file.`,
		Example: "  (umask 077; set -C; g2g founder-key export > /media/safe/founder.key)",
		Args:    cli.ExactArgs(0),
		RunE:    func(*cobra.Command, []string) error { return exportFounderKey(a) },
	}, &cobra.Command{
		Use:   "remove COPY",
		Short: "Delete the founder key after verifying a copy",
		Long: `Deletes the founder key from the data directory, but only if the file COPY contains the same key.
Pass - to read the copy from standard input. The node does not need the key to run.

The command cannot tell where piped input comes from, so read the copy back from where you stored it.
Never pipe "g2g founder-key export" into this command: that deletes the only copy of the key.

If the key is already gone, the command verifies the copy against the running node's network, so it
is safe to repeat. It exits with status 4 if the copy is a different key.`,
		Example: `  g2g founder-key remove /media/safe/founder.key
  ssh safe-machine cat founder.key | g2g founder-key remove -`,
		Args: cli.ExactArgs(1, "COPY"),
		RunE: func(c *cobra.Command, args []string) error { return removeFounderKey(c.Context(), a, args[0]) },
	})
}

// storedFounderKey returns the founder key in the data directory, and the path of its file.
func storedFounderKey(a *cli.App) (key *pki.Identity, path string, err error) {
	dir, err := a.Dir()
	if err != nil {
		return nil, "", err
	}
	path = filepath.Join(dir, store.FounderFile)
	key, err = store.ReadFounderKey(dir)
	return key, path, err
}

func exportFounderKey(a *cli.App) error {
	key, path, err := storedFounderKey(a)
	if errors.Is(err, fs.ErrNotExist) {
		return &cli.Failure{
			Why:  fmt.Errorf("%s does not exist", path),
			Hint: "only the node that ran g2g init has the founder key, until the key is removed", Code: cli.ExitFailed,
		}
	}
	if err != nil {
		return err
	}
	text, err := key.MarshalPEM()
	if err != nil {
		return err
	}
	return a.Print(string(text))
}

// removeFounderKey deletes the founder key from the data directory if copyFile holds the same key. If the key is
// already gone, it only verifies the copy.
func removeFounderKey(ctx context.Context, a *cli.App, copyFile string) error {
	key, path, err := storedFounderKey(a)
	if errors.Is(err, fs.ErrNotExist) {
		return verifyFounderKey(ctx, a, copyFile)
	}
	if err != nil {
		return err
	}

	if isSameFile(a, copyFile, path) {
		return cli.WrongUsage(fmt.Sprintf("the copy is %s itself; nothing was removed", path),
			"copy the key to secure storage first")
	}

	copied, err := local.FounderKey(ctx, a, copyFile)
	if err != nil {
		return fmt.Errorf("%w; nothing was removed", err)
	}
	if copied.ID() != key.ID() {
		return &cli.Failure{
			Why:  fmt.Errorf("the copy is a different key than %s; nothing was removed", path),
			Hint: "the copy may belong to another network; keep it, and export this key to a new file",
			Code: cli.ExitRefused,
		}
	}

	if err := os.Remove(path); err != nil {
		return fmt.Errorf("remove the founder key: %w", err)
	}

	a.Note("removed %s; keep your copy safe, because the key cannot be regenerated", path)
	if copyFile == "-" {
		a.Warn("cannot confirm that the key on standard input came from a stored copy; if it came straight from " +
			"g2g founder-key export, the key is lost unless a backup contains it")
	}
	return nil
}

// verifyFounderKey checks that a file contains the founder key of the running node's network.
func verifyFounderKey(ctx context.Context, a *cli.App, file string) error {
	if file == "" { // callWithKey would skip the check
		return cli.WrongUsage("COPY must not be empty", "")
	}
	// callWithKey compares the key with the node's admission chain, so it only remains to check that there is a
	// chain.
	return local.CallWithKey(ctx, a, file, func(node *api.Client, _ *pki.Identity) error {
		p, err := node.Snapshot(ctx)
		if err != nil {
			return err
		}
		if len(p.Self.Chain) == 0 {
			return errors.New("cannot verify the copy: this node has not joined a network")
		}
		a.Note("the copy is the network's founder key, and the data directory does not contain the key")
		return nil
	})
}

// isSameFile reports whether a file argument, which may be - for standard input, refers to path.
func isSameFile(a *cli.App, argument, path string) bool {
	var given fs.FileInfo
	if stdin, ok := a.In.(*os.File); ok && argument == "-" {
		given, _ = stdin.Stat()
	} else if name, err := cli.ExpandHome(argument); err == nil {
		given, _ = os.Stat(name) // the caller reports any error when it reads the file
	}
	info, err := os.Stat(path)
	return err == nil && os.SameFile(given, info)
}
