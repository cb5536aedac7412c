package cmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/dataset"
)

const dataLong = `A node's data is a set of samples. Each sample is a vector of 1 to 4,096 numbers, and all samples
must have the same dimension. A node stores up to 100,000 unique samples in its data directory and
publishes a statistical summary of them, called its data signature.

Loaded data replicates to all members of the network, with two exceptions: client-mode nodes, and
nodes that set signature.source = "application". To turn off replication on a node, set
data.rate = "0" in its g2g.toml.`

// A dataView is how much data there is.
type dataView struct {
	Count     int   `json:"count"`
	Dimension int   `json:"dimension"`
	Bytes     int64 `json:"bytes"`
	Received  int   `json:"received"` // samples that came from peers
}

// A loadedView is what became of a load.
type loadedView struct {
	Added      int      `json:"added"`
	Duplicates int      `json:"duplicates"`
	Removed    int      `json:"removed"` // samples that were there and are not in the file
	Count      int      `json:"count"`   // of all samples now
	Dimension  int      `json:"dimension"`
	Bytes      int64    `json:"bytes"`
	Header     bool     `json:"header"`   // the first line was taken for one
	Labels     bool     `json:"labels"`   // a column of text was left out
	LeftOut    []string `json:"left_out"` // lines and columns that are part of no sample
	Bad        int      `json:"bad"`      // lines; then nothing was added
	Faults     []string `json:"faults"`   // the first of them
}

func (a *app) dataCommand() *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:     "data",
		Short:   "Load and inspect replicated data",
		Long:    "Loads, inspects and deletes data. These commands also work while the node is stopped.\n\n" + dataLong,
		Example: "  g2g data load vectors.csv\n  g2g data stat",
	}, a.dataLoadCommand(), a.dataStatCommand(), a.dataSampleCommand(), a.dataClearCommand())
}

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

// A dataFolder is a folder's data, through the node that runs there or without one.
type dataFolder interface {
	Stat(ctx context.Context) (dataView, error)
	Draw(ctx context.Context, n int) ([][]float32, error)
	// Begin begins a load. Its Add may keep the sample; Commit or Abort ends it.
	Begin(ctx context.Context, replace bool) (dataLoad, error)
	// Clear removes what was loaded here, or with received what peers gave.
	Clear(ctx context.Context, received bool) (removed int, err error)
}

type dataLoad interface {
	Add(sample []float32) error
	Commit() (loadedView, error)
	Abort() error
}

// withData uses the data of the folder: the running node's, else the folder's itself.
func (a *app) withData(ctx context.Context, use func(dataFolder) error) error {
	dir, err := a.Dir()
	if err != nil {
		return err
	}
	node, err := api.Dial(ctx, dir)
	switch {
	case err == nil:
		defer node.Close()
		return use(nodeData{node})
	case !errors.Is(err, api.ErrNoNode):
		return err
	}
	return withStoppedData(dir, err, use)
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

func (a *app) dataStatCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "stat",
		Short: "Show the number and size of stored samples",
		Long: `Shows how many samples this node stores and how many of them came from peers. It also shows the
dimension of the samples and their total size in bytes.

The size includes only the sample values. The database file is larger because it also contains
partly filled and free pages.`,
		Example: "  g2g data stat -o json",
		Args:    cli.ExactArgs(0),
	}
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)
	c.RunE = func(c *cobra.Command, _ []string) error {
		return a.withData(c.Context(), func(d dataFolder) error {
			stat, err := d.Stat(c.Context())
			if err != nil {
				return err
			}
			return cli.WriteObject(a.Out, f.Value, stat, "", []cli.Field{
				{Label: "samples", Value: strconv.Itoa(stat.Count)},
				{Label: "received", Value: strconv.Itoa(stat.Received)},
				{Label: "dimension", Value: strconv.Itoa(stat.Dimension)},
				{Label: "bytes", Value: strconv.FormatInt(stat.Bytes, 10)},
			})
		})
	}
	return c
}

func (a *app) dataClearCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "clear",
		Short: "Delete the samples loaded on this node",
		Long: `Deletes the samples that were loaded on this node. The deletion replicates: peers delete their
copies too, unless they loaded the same samples themselves. Samples that this node received from
peers are kept.

With --received, the command instead deletes this node's copies of the samples that it received.
Peers are not affected, and the node fetches the samples again unless data.rate = "0" is set.`,
		Example: "  g2g data clear\n  g2g data clear --received",
		Args:    cli.ExactArgs(0),
	}
	received := c.Flags().Bool("received", false, "delete only the local copies of samples received from peers")
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)
	c.RunE = func(c *cobra.Command, _ []string) error {
		return a.withData(c.Context(), func(d dataFolder) error {
			removed, err := d.Clear(c.Context(), *received)
			if err != nil {
				return err
			}
			a.Note("%s removed", cli.Count(removed, "sample"))
			if f.Value == cli.AsTable {
				return nil
			}
			return cli.WriteObject(a.Out, f.Value, struct {
				Removed int `json:"removed"`
			}{removed}, "", nil)
		})
	}
	return c
}

// maxDrawn bounds what one call draws, as the node does.
const maxDrawn = 1000

func (a *app) dataSampleCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "sample [-n N]",
		Short: "Print randomly selected samples",
		Long: `Selects stored samples at random, without repetition, and prints each as a line of CSV. Use
-o json for a single array of arrays, or -o jsonl for one array per line.`,
		Example: "  g2g data sample -n 10\n  g2g data sample -n 100 -o jsonl > some.jsonl",
		Args:    cli.ExactArgs(0),
	}
	n := c.Flags().IntP("number", "n", 10, fmt.Sprintf("number of samples to print (1 to %d)", maxDrawn))
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)
	c.RunE = func(c *cobra.Command, _ []string) error {
		if *n < 1 || *n > maxDrawn {
			return cli.WrongUsage(fmt.Sprintf("invalid -n %d: must be between 1 and %d", *n, maxDrawn), "")
		}
		return a.withData(c.Context(), func(d dataFolder) error {
			samples, err := d.Draw(c.Context(), *n)
			if err != nil {
				return err
			}
			return a.printSamples(f.Value, samples)
		})
	}
	return c
}

func (a *app) printSamples(f string, samples [][]float32) error {
	switch f {
	case cli.AsJSON:
		return cli.WriteJSON(a.Out, cli.NonNil(samples))
	case cli.AsLines:
		return cli.WriteLines(a.Out, samples)
	}
	var b strings.Builder
	for _, sample := range samples {
		for i, x := range sample {
			if i > 0 {
				b.WriteByte(',')
			}
			b.WriteString(strconv.FormatFloat(float64(x), 'g', -1, 32))
		}
		b.WriteByte('\n')
	}
	_, err := io.WriteString(a.Out, b.String())
	return err
}
