package root

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/health"
)

func (a *App) docsCommand() *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "docs",
		Short: "Generate documentation files",
	}, a.docsManCommand())
}

func (a *App) docsManCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "man DIR",
		Short: "Generate man pages",
		Long: `Writes a man page to DIR for every command (section 1) and help topic (section 7). Existing pages
are overwritten.

If DIR is named "man", the pages go into its man1 and man7 subdirectories. If DIR is itself a
section directory, such as man1, they go into those of its parent.

For reproducible builds, set SOURCE_DATE_EPOCH to control the date printed on the pages.`,
		Example: "  g2g docs man ~/.local/share/man\n  man g2g-nominate\n  man g2g-exit-codes",
		Args:    cli.ExactArgs(1, "DIR"),
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
			return nil, cobra.ShellCompDirectiveFilterDirs
		},
	}

	c.RunE = func(_ *cobra.Command, args []string) error {
		dir, err := cli.ResolveDir(args[0], "DIR")
		if err != nil {
			return err
		}

		for _, section := range []string{commandPages, topicPages} {
			if err := os.MkdirAll(sectionDir(dir, section), 0o755); err != nil { //nolint:gosec // pages are for every user
				return fmt.Errorf("create directory: %w", err)
			}
		}

		root := New(cli.NewApp(a.In, a.Out, a.Err, a.Environ), a.templates).Tree() // a separate tree, because its texts are changed
		root.DisableAutoGenTag = true
		n, err := writePages(root, dir)
		if err != nil {
			return err
		}

		a.Note("wrote %s to %s", health.Count(n, "page"), args[0])
		return nil
	}
	return c
}

// Sections of the manual.
const (
	commandPages = "1"
	topicPages   = "7"
)

// sectionDir returns the directory for a section's pages. man expects one directory per section.
func sectionDir(dir, section string) string {
	switch base := filepath.Base(dir); {
	case base == "man":
		return filepath.Join(dir, "man"+section)
	// dir is itself a section directory, man1 to man9, so use its sibling.
	case len(base) == len("man1") && strings.HasPrefix(base, "man") && base[3] >= '1' && base[3] <= '9':
		return filepath.Join(filepath.Dir(dir), "man"+section)
	}
	return dir
}

// writePages writes the pages of a command and its subcommands, and returns their number.
func writePages(c *cobra.Command, dir string) (pages int, err error) {
	if c.Hidden {
		return 0, nil
	}
	for _, sub := range c.Commands() {
		n, err := writePages(sub, dir)
		pages += n
		if err != nil {
			return pages, err
		}
	}
	section := commandPages
	if c.IsAdditionalHelpTopicCommand() && c.Name() != helpName {
		section = topicPages
	}
	asMarkdown(c)
	name := strings.ReplaceAll(c.CommandPath(), " ", "-") + "." + section
	if err := writePage(c, section, filepath.Join(sectionDir(dir, section), name)); err != nil {
		return pages, fmt.Errorf("write %s: %w", name, err)
	}
	return pages + 1, nil
}

// writePage writes the man page of one command to path.
func writePage(c *cobra.Command, section, path string) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	header := &doc.GenManHeader{Section: section, Source: "g2g " + cli.BuildVersion().Version, Manual: "g2g"}
	return cmp.Or(doc.GenMan(c, header, file), file.Close())
}

// asMarkdown converts a command's help from terminal text to the Markdown that pages are made from.
func asMarkdown(c *cobra.Command) {
	c.Long = cli.Markdown(c.Long)
	c.LocalFlags().VisitAll(func(f *pflag.Flag) { f.Usage = cli.EscapeMarkdown(f.Usage) })
}
