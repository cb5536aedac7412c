package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/proto/health"
)

// backupView is the JSON output of g2g backup.
type backupView struct {
	File  string `json:"file"`
	Bytes int64  `json:"bytes"` // of the archive
	store.BackupManifest
}

// NewBackupCommand returns the backup command.
func NewBackupCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "backup FILE",
		Short: "Back up the node to a file",
		Long: `Writes the node's keys, configuration, state, grants of roles and samples to FILE as a tar.gz archive,
or to stdout if FILE is "-". The node can be running or stopped. Use "g2g restore" to restore it.

Anyone who has the backup can impersonate the node, so store it encrypted. FILE gets mode 0600, and
is created or replaced only after the archive has been written and verified.

The backup includes founder.key if it is in the data directory. It does not include your own files,
such as handler scripts; the command lists those that it leaves out.`,
		Example: `  g2g backup g2g-backup.tar.gz
  g2g backup --force --no-samples /backups/g2g.tar.gz
  g2g backup - | gpg --encrypt --recipient ops > g2g-backup.tar.gz.gpg`,
		Args: cli.ExactArgs(1, "FILE"),
	}

	format := cli.Output(c, cli.AsTable, cli.AsJSON)
	force := c.Flags().Bool("force", false, "replace FILE if it exists")
	noSamples := c.Flags().Bool("no-samples", false, "leave out samples.db")

	c.RunE = func(c *cobra.Command, args []string) error {
		dir, err := a.Dir()
		if err != nil {
			return err
		}

		view := backupView{File: args[0]}
		write := func(w io.Writer) error { return writeBackup(c.Context(), a, dir, w, *noSamples) }
		if view.File == "-" {
			err = backUpToStdout(a, &view, format.Value, write)
		} else {
			err = backUpToFile(c.Context(), a, &view, dir, *force, write)
		}
		if err != nil {
			return err
		}

		reportBackup(a, view, *noSamples)
		if format.Value == cli.AsJSON {
			return cli.WriteJSON(a.Out, view)
		}
		return nil
	}
	return c
}

// writeBackup writes an archive of the node in dir, which may be running or stopped.
func writeBackup(ctx context.Context, a *cli.App, dir string, w io.Writer, skipSamples bool) error {
	node, err := api.OpenDir(ctx, dir)
	if errors.Is(err, api.ErrNoNode) {
		return backUpStopped(ctx, dir, w, skipSamples)
	}
	if err != nil {
		return err
	}
	defer node.Close()
	p, err := node.Snapshot(ctx)
	if err != nil {
		return err
	}
	if why := p.Self.Status.DiskError; why != "" {
		a.Warn("the backup may lack recent changes, because the node cannot save them: %s", why)
	}
	return node.Backup(ctx, w, skipSamples)
}

// backUpStopped writes an archive of the stopped node in dir. It fails if dir holds no node.
func backUpStopped(ctx context.Context, dir string, w io.Writer, skipSamples bool) error {
	// Check before opening the store, so that a directory without a node stays unchanged.
	if _, err := os.Lstat(filepath.Join(dir, store.StateFile)); errors.Is(err, fs.ErrNotExist) {
		return &cli.Failure{Why: fmt.Errorf("there is no node in %s", dir), Hint: "select the data directory with --dir DIR"}
	}
	d, err := store.Open(dir)
	if err != nil {
		return local.BusyHint(err)
	}
	return errors.Join(d.Backup(ctx, w, time.Now(), store.BackupOptions{SkipSamples: skipSamples}), d.Close())
}

// backUpToFile calls write to create the archive view.File, and verifies the archive before it gets that name. It
// stores the resolved path, the size and the manifest in view. dir is the node's data directory.
func backUpToFile(ctx context.Context, a *cli.App, view *backupView, dir string, force bool, write func(io.Writer) error) error {
	path, err := cli.ResolveDir(view.File, "FILE")
	if err != nil {
		return err
	}
	if err := checkBackupPath(path, dir, force); err != nil {
		return err
	}
	view.File = path
	progress := a.Progress("writing the backup")
	defer progress.End()
	return store.WritePrivateFile(path, force, func(f *os.File) (err error) {
		if err := write(f); err != nil {
			return err
		}
		progress.Step("verifying the backup")
		if view.Bytes, err = f.Seek(0, io.SeekCurrent); err != nil {
			return err
		}
		view.BackupManifest, err = store.VerifyBackup(cli.Interruptible(ctx, io.NewSectionReader(f, 0, view.Bytes)))
		return err
	})
}

// checkBackupPath returns an error if path is directly in the data directory dir or is not a regular file, or if
// it exists and force is false.
func checkBackupPath(path, dir string, force bool) error {
	parent, err := os.Stat(filepath.Dir(path))
	if err != nil {
		return err
	}
	if dataDir, err := os.Stat(dir); err == nil && os.SameFile(parent, dataDir) {
		return cli.WrongUsage("cannot write the backup into the data directory", "choose a FILE outside "+dir)
	}
	switch info, err := os.Lstat(path); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return cli.WrongUsage(path+" is not a regular file", `name a file, or "-" for stdout`)
	case !force:
		return &cli.Failure{Why: errors.New(path + " already exists"), Hint: "pass --force to replace it"}
	}
	return nil
}

// protectOutput restricts the file to which a shell has redirected the archive, or warns of what can happen to it.
func protectOutput(a *cli.App, f *os.File, system string) {
	info, err := f.Stat()
	if err != nil {
		return
	}

	isFile := info.Mode().IsRegular()
	switch {
	case system == "windows" && isFile:
		a.Warn("the output file has the access list of its directory; to restrict it to you, name it instead: g2g backup FILE")
	case system == "windows":
		a.Warn("PowerShell before 7.4 corrupts binary data that passes through | or >; there, name a file instead: g2g backup FILE")
	case isFile && info.Mode().Perm()&0o077 != 0: // a shell creates files that everyone can read
		if f.Chmod(0o600) != nil {
			a.Warn("other users can access the output file, which has mode %04o", info.Mode().Perm())
		}
	}
}

// backUpToStdout calls write to send the archive to stdout, and verifies the archive as it passes. It stores the
// manifest in view.
func backUpToStdout(a *cli.App, view *backupView, format string, write func(io.Writer) error) error {
	if format == cli.AsJSON {
		return cli.WrongUsage("-o json and the archive cannot both go to stdout", "write the backup to a file")
	}
	if cli.IsTerminal(a.Out) {
		return cli.WrongUsage("cannot write the archive to a terminal", "name a file, or pipe stdout to another program")
	}

	if f, ok := a.Out.(*os.File); ok {
		protectOutput(a, f, runtime.GOOS)
	}

	archive, w := io.Pipe()
	written := make(chan struct{})
	go func() {
		defer close(written)
		w.CloseWithError(write(w))
	}()

	var err error
	view.BackupManifest, err = store.VerifyBackup(io.TeeReader(archive, a.Out))
	archive.CloseWithError(err) // unblocks the writer if the verification ended early
	<-written
	return err
}

// reportBackup prints where the backup went. It warns if the backup contains the founder key or omits files.
func reportBackup(a *cli.App, view backupView, noSamples bool) {
	to := view.File
	if to == "-" {
		to = "stdout"
	}
	a.Note("backed up node %s to %s", cli.ShortID(view.ID), to)
	if view.Has(store.FounderFile) {
		a.Warn("the backup contains %s: anyone who obtains it can admit or evict any node", store.FounderFile)
	}
	names, count := view.LeftOut, view.LeftOutCount
	// The user asked to omit the samples, so their absence needs no warning.
	if i := slices.Index(names, store.SamplesFile); i >= 0 && noSamples {
		names, count = slices.Concat(names[:i], names[i+1:]), count-1
	}
	if count > 0 {
		a.Warn("not in the backup: %s", leftOutText(names, count))
	}
}

// leftOutText lists the first few of count names.
func leftOutText(names []string, count int) string {
	const shown = 10
	names = names[:min(len(names), shown)]
	return health.AndMore(cli.Printable(strings.Join(names, ", ")), count-len(names))
}
