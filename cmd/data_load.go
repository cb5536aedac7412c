package cmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/dataset"
)

type loadOptions struct {
	dataset.Options
	replace bool
}

func (a *app) dataLoadCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "load FILE|-",
		Short: "Load samples from a file and replicate them",
		Long: "Loads samples from FILE, or from standard input if FILE is -.\n\n" + dataLong + `

The input can be JSON or a table. Table columns can be separated by commas, tabs, semicolons or
spaces. The command skips headers, comments, text columns and row numbers, and reports what it
skipped. If one column holds an entire vector in each cell, such as "[0.25, -0.5]", only that column
is loaded.

Samples that the node already has are skipped and counted as duplicates.

Loading is atomic. If any value is invalid, the command loads nothing, reports the invalid lines
and exits with status 1.

With --replace, the command also deletes any sample that was loaded on this node earlier and is not
in FILE. These deletions replicate to peers too.`,
		Example: "  g2g data load vectors.csv\n  g2g data load --sep ';' --columns 2-4,x export.txt\n  g2g data load --replace vectors.csv\n  zcat vectors.jsonl.gz | g2g data load -",
		Args:    cli.ExactArgs(1, "FILE"),
	}
	var o loadOptions
	c.Flags().BoolVar(&o.replace, "replace", false, "delete previously loaded samples that are not in the file")
	c.Flags().StringVar(&o.Separator, "sep", "",
		"column separator: a single character, tab or space (default: auto-detect)")
	c.Flags().BoolVar(&o.Header, "header", false, "treat the first line as a header")
	c.Flags().BoolVar(&o.NoHeader, "no-header", false, "treat the first line as data")
	c.Flags().StringVar(&o.Columns, "columns", "",
		"columns to load, in order, as 1-based numbers, ranges or names (for example, 2-4,x)")
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)
	c.RunE = func(c *cobra.Command, args []string) error {
		if word, ok := map[string]string{"tab": "\t", `\t`: "\t", "space": " "}[o.Separator]; ok {
			o.Separator = word
		}
		if c.Flags().Changed("sep") && utf8.RuneCountInString(o.Separator) != 1 {
			return cli.WrongUsage(fmt.Sprintf("--sep must be a single character, got %q", o.Separator),
				"try --sep ';' or --sep tab")
		}
		if o.Header && o.NoHeader {
			return cli.WrongUsage("--header and --no-header cannot be used together", "")
		}
		text, err := a.open(args[0])
		if err != nil {
			return err
		}
		defer func() { _ = text.Close() }()
		return a.withData(c.Context(), func(d dataFolder) error { return a.loadData(c.Context(), d, text, o, f.Value) })
	}
	return c
}

// open opens a file, or stdin for -.
func (a *app) open(name string) (io.ReadCloser, error) {
	if name == "-" {
		return io.NopCloser(a.In), nil
	}
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	return file, nil
}

func (a *app) loadData(ctx context.Context, d dataFolder, text io.Reader, o loadOptions, f string) error {
	before, err := d.Stat(ctx)
	if err != nil {
		return err
	}
	if o.replace || before.Received == before.Count {
		before.Dimension = 0 // what is there makes place
	}
	o.Dimension = before.Dimension
	load, err := d.Begin(ctx, o.replace)
	if err != nil {
		return err
	}
	p := a.Progress("loading")
	defer p.End()
	n := 0
	report, err := dataset.Read(text, o.Options, func(sample []float32) error {
		if n++; n%10_000 == 0 {
			p.Step("loading: %d samples", n)
		}
		if err := context.Cause(ctx); err != nil {
			return err
		}
		return load.Add(sample)
	})
	p.End()
	if err != nil || report.Bad > 0 {
		return errors.Join(refused(err), badLines(report, before), load.Abort())
	}
	loaded, err := load.Commit()
	if err != nil {
		return err
	}
	loaded.Header, loaded.Labels, loaded.Faults = report.Header, report.Labels, []string{}
	loaded.LeftOut = cli.NonNil(report.LeftOut)
	removed := ""
	if o.replace {
		removed = fmt.Sprintf(", %d removed", loaded.Removed)
	}
	a.Note("%s added, %d already present%s; the node now has %s of dimension %d",
		cli.Count(loaded.Added, "sample"), loaded.Duplicates, removed, cli.Count(loaded.Count, "sample"), loaded.Dimension)
	a.Note("loaded data replicates between server-mode members unless data.rate = \"0\" is set in g2g.toml")
	if len(report.LeftOut) > 0 {
		a.Note("skipped: %s", strings.Join(report.LeftOut, ", "))
	}
	if f == cli.AsTable {
		return nil
	}
	return cli.WriteObject(a.Out, f, loaded, "", nil)
}

// refused gives a text that is none of samples its hint.
func refused(err error) error {
	var refusal *dataset.Refusal
	if !errors.As(err, &refusal) {
		return err
	}
	return &cli.Failure{Why: fmt.Errorf("nothing was loaded: %w", err), Hint: refusal.Hint, Code: cli.ExitFailed}
}

// badLines is the failure that names them.
func badLines(r dataset.Report, before dataView) error {
	if r.Bad == 0 {
		return nil
	}
	var lines strings.Builder
	for _, fault := range r.Faults {
		lines.WriteString("\n  " + fault.String())
	}
	if more := r.Bad - len(r.Faults); more > 0 {
		fmt.Fprintf(&lines, "\n  and %d more", more)
	}
	hint := "fix these lines and load the file again"
	if before.Dimension > 0 {
		hint += fmt.Sprintf("; the existing samples have %d values each", before.Dimension)
	}
	return &cli.Failure{
		Why:  fmt.Errorf("%s; nothing was loaded%s", cli.Count(r.Bad, "invalid line"), lines.String()),
		Hint: hint,
		Code: cli.ExitFailed,
	}
}
