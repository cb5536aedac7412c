package setup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/proto/health"
)

// restoreView is the JSON output of g2g restore.
type restoreView struct {
	Dir string `json:"dir"`
	store.BackupManifest
	RevokedTokens  []string `json:"revoked_tokens"`
	StandingTokens []string `json:"standing_tokens"`
	Previous       string   `json:"previous"` // the directory with the replaced files; empty if none
}

// NewRestoreCommand returns the restore command.
func NewRestoreCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "restore FILE",
		Short: "Restore a node from a backup",
		Long: `Restores the data directory from an archive made by "g2g backup", or from stdin if FILE is "-".
The node must be stopped. The whole archive is validated before anything changes. If a restore is
interrupted, run it again.

If the directory already holds a node, pass --force. The files that are replaced are then kept in
the subdirectory before-restore-TIME. If it is the same node, it keeps its g2g.toml, tags and seed
addresses unless they are damaged, and does not get back a founder key that you have removed.

The restore revokes the node's outstanding tokens, except standing tokens, because the backup does
not show which were used or revoked later. The node fetches later evictions and changes of roles
from its peers. If the command installs the backup's g2g.toml, it prints the allow lists. Before you
start the node, remove any member that must no longer have access.

Never run two copies of a node. Make sure that the original is stopped permanently before you start
the restored one.`,
		Example: `  g2g restore g2g-backup.tar.gz
  gpg --decrypt g2g-backup.tar.gz.gpg | g2g restore --force -`,
		Args: cli.ExactArgs(1, "FILE"),
	}

	format := cli.Output(c, cli.AsTable, cli.AsJSON)
	force := c.Flags().Bool("force", false, "replace the node in the data directory, keeping its files in a subdirectory")

	c.RunE = func(c *cobra.Command, args []string) error {
		dir, err := a.Dir()
		if err != nil {
			return err
		}

		restored, err := restore(c.Context(), a, dir, args[0], *force)
		if err != nil {
			return explainRestore(a, err, dir)
		}

		reportRestore(a, restored, dir)
		reportUnused(a, restored, args[0])
		if !restored.KeptConfig {
			reportAccess(a, dir)
		}
		a.Note("make sure that no other copy of this node runs, then start it with %s", cli.ServeCommand(dir, a.AtDir(dir)))

		if format.Value != cli.AsJSON {
			return nil
		}
		return cli.WriteJSON(a.Out, restoreView{
			Dir: dir, BackupManifest: restored.BackupManifest, Previous: restored.Previous,
			RevokedTokens: cli.NonNil(restored.RevokedTokens), StandingTokens: cli.NonNil(restored.StandingTokens),
		})
	}
	return c
}

// restore restores dir from the archive in file, or from stdin if file is "-". With force, it replaces an existing
// node.
func restore(ctx context.Context, a *cli.App, dir, file string, force bool) (store.Restored, error) {
	source := a.In
	if file != "-" {
		path, err := cli.ExpandHome(file)
		if err != nil {
			return store.Restored{}, err
		}
		f, err := cli.Open(ctx, path)
		if err != nil {
			return store.Restored{}, err
		}
		defer f.Close()
		source = f
	}
	if cli.IsTerminal(source) {
		return store.Restored{}, cli.WrongUsage("cannot read the archive from a terminal", "name a file, or pipe the archive to stdin")
	}
	progress := a.Progress("restoring the backup")
	defer progress.End()
	opt := store.RestoreOptions{Replace: force, ConfigIntact: configIntact(dir)}
	return store.Restore(ctx, dir, cli.Interruptible(ctx, source), time.Now(), opt)
}

// configIntact reports whether dir has a valid g2g.toml that has not been emptied or cut off.
func configIntact(dir string) bool {
	file, valid := settingsIn(dir)
	if !valid {
		return false
	}
	_, lost := cli.FindConfigLoss(dir, file)
	return !lost
}

// explainRestore adds a hint to an error from restore if it knows a remedy. It returns other errors unchanged.
func explainRestore(a *cli.App, err error, dir string) error {
	var hint string
	switch {
	case errors.Is(err, store.ErrBusy):
		hint = "stop the node first, with its service manager or g2g leave" + a.AtDir(dir) + cli.StopEndsLogins
	case errors.Is(err, store.ErrOccupied):
		hint = "pass --force to restore anyway; the files that are replaced are kept in a subdirectory"
	case errors.Is(err, store.ErrForeignArchive):
		hint = "if it is a tar archive of a data directory, unpack it with tar -xzf FILE -C NEW-DIR, then run " +
			"g2g backup - --dir UNPACKED-DATA-DIR | g2g restore -" + a.AtDir(dir)
	default:
		return err
	}
	return &cli.Failure{Why: err, Hint: hint}
}

// reportRestore prints what was restored, and warns of what the user should check before starting the node.
func reportRestore(a *cli.App, r store.Restored, dir string) {
	a.Note("restored node %s in %s from the backup of %s", cli.ShortID(r.ID), dir, cli.Moment(&r.Created))
	if r.Previous != "" {
		a.Note("the replaced files are in %s", r.Previous)
	}

	for _, warning := range r.Warnings {
		a.Warn("%s", warning)
	}
	if r.LeftOutCount > 0 {
		a.Warn("not in the backup: %s", leftOutText(r.LeftOut, r.LeftOutCount))
	}
	if r.Has(store.FounderFile) && !r.FounderOmitted {
		a.Warn("the data directory contains %s; move it to secure storage, because the node does not need it", store.FounderFile)
	}

	if n := len(r.RevokedTokens); n > 0 {
		a.Warn("revoked %s that could have been used since the backup; issue new ones with g2g nominate",
			health.Count(n, "outstanding token"))
	}
	if len(r.StandingTokens) > 0 {
		a.Warn("standing tokens remain valid; if you revoked one of these after the backup, check g2g token list: %s",
			cli.ListFirst(r.StandingTokens))
	}

	if m, err := local.MembershipIn(dir); err == nil && m.Evicted() {
		a.Warn("%s; run g2g doctor%s to see how to recover", cli.Reason(m.CheckValid()), a.AtDir(dir))
	}
	if settings, _ := settingsIn(dir); len(settings.Config.On) > 0 && !r.KeptConfig {
		if _, err := os.Stat(filepath.Join(dir, store.HandlerMembersFile)); err != nil {
			a.Warn("if handlers keep a list of peers, clear it before you start the node; the backup has no record of its entries")
		}
	}
}

// settingsIn returns the settings in the g2g.toml of dir, and whether that is a valid file.
func settingsIn(dir string) (config.Loaded, bool) {
	path := filepath.Join(dir, config.FileName)
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return config.Loaded{}, false
	}
	file, err := config.LoadFile(path)
	return file, err == nil
}

// reportUnused says how to extract the files that a restore over the same node has left in the archive.
func reportUnused(a *cli.App, r store.Restored, archive string) {
	extract := "tar -xzOf " + cli.ShellWord(archive) + " " + store.BackupPrefix
	if r.ConfigDiffers {
		a.Warn("kept the current %s; to print the one in the backup, run %s%[1]s", config.FileName, extract)
	}
	if r.FounderOmitted {
		a.Warn("did not restore %s, which has been removed from this node; to extract it, run (umask 077 && set -C && %s%[1]s > %[1]s)",
			store.FounderFile, extract)
	}
}

// reportAccess warns of the restored allow lists and draining routes.
func reportAccess(a *cli.App, dir string) {
	after, _ := settingsIn(dir)
	if lists := api.DescribeAccess(after.Config); len(lists) > 0 {
		a.Warn("the allow lists are those of the backup; repeat any later removal with g2g route, forward or handler allow --remove:\n%s",
			strings.Join(lists, "\n"))
	}
	for _, r := range after.Config.Routes {
		if r.Drain {
			a.Warn("the route for %s is draining in this backup; to accept calls, run g2g route drain %[1]s --undo", r.Service)
		}
	}
}
