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

const dataLong = `A node's data are samples: vectors of 1 to 4096 numbers, all of one length. The folder keeps each once, at most
100000, and the node's signature summarises them.`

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
		Short:   "Load and look at the node's data",
		Long:    dataLong,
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
		Short: "Load samples, all of a file or none",
		Long: dataLong + `

The file is a table (CSV, or with tabs, semicolons or blanks between its columns) or JSON. What is no part of a sample
is left out and named: headers, comments, columns of text, numbers of rows. A column of vectors is taken alone. One bad
value refuses the file, and all bad ones are named. Samples that are there already are counted and left out.`,
		Example: "  g2g data load vectors.csv\n  g2g data load --sep ';' --columns 2-4,x export.txt\n  g2g data load --replace vectors.csv\n  zcat vectors.jsonl.gz | g2g data load -",
		Args:    cli.ExactArgs(1, "FILE"),
	}
	var o loadOptions
	c.Flags().BoolVar(&o.replace, "replace", false, "delete the samples of earlier loads that the file lacks")
	c.Flags().StringVar(&o.Separator, "sep", "", "what separates columns: one character, tab or space (default: found out)")
	c.Flags().BoolVar(&o.Header, "header", false, "the first line is a header")
	c.Flags().BoolVar(&o.NoHeader, "no-header", false, "the first line is a sample")
	c.Flags().StringVar(&o.Columns, "columns", "", "columns that make a sample, in this order: numbers from 1, ranges, names, as in 2-4,x")
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)
	c.RunE = func(c *cobra.Command, args []string) error {
		if word, ok := map[string]string{"tab": "\t", `\t`: "\t", "space": " "}[o.Separator]; ok {
			o.Separator = word
		}
		if c.Flags().Changed("sep") && utf8.RuneCountInString(o.Separator) != 1 {
			return cli.WrongUsage(fmt.Sprintf("--sep %q is not one character", o.Separator), "as in --sep ';' or --sep tab")
		}
		if o.Header && o.NoHeader {
			return cli.WrongUsage("--header and --no-header exclude each other", "")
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
	a.Note("%s added, %d there already%s; the set has %s of %d values",
		cli.Count(loaded.Added, "sample"), loaded.Duplicates, removed, cli.Count(loaded.Count, "sample"), loaded.Dimension)
	a.Note("peers get them, unless g2g.toml says data.rate = \"0\"")
	if len(report.LeftOut) > 0 {
		a.Note("left out: %s", strings.Join(report.LeftOut, ", "))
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
	hint := "mend these lines and load the file again"
	if before.Dimension > 0 {
		hint += fmt.Sprintf("; the samples that are there have %d values", before.Dimension)
	}
	return &cli.Failure{Why: fmt.Errorf("%s; nothing was loaded%s", cli.Count(r.Bad, "bad line"), lines.String()), Hint: hint, Code: cli.ExitFailed}
}

func (a *app) dataStatCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "stat",
		Short:   "Tell how much data there is",
		Long:    dataLong + "\n\nBytes are those of the values. The file is larger: its pages are partly full, and those that became free stay in it.",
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
		Short: "Remove the node's data",
		Long: `Deletes the samples that were loaded into the folder, also at peers that have them from here. What a peer has loaded itself
stays. Samples that came from peers are kept.`,
		Example: "  g2g data clear\n  g2g data clear --received",
		Args:    cli.ExactArgs(0),
	}
	received := c.Flags().Bool("received", false, "remove the samples that came from peers instead, here alone; they come back unless data.rate = \"0\"")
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
		Use:     "sample [-n N]",
		Short:   "Draw samples at random",
		Long:    "Draws different samples at random, and prints each as a line of CSV (json: one array of arrays; jsonl: an array a line).",
		Example: "  g2g data sample -n 10\n  g2g data sample -n 100 -o jsonl > some.jsonl",
		Args:    cli.ExactArgs(0),
	}
	n := c.Flags().IntP("number", "n", 10, fmt.Sprintf("how many, 1 to %d", maxDrawn))
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)
	c.RunE = func(c *cobra.Command, _ []string) error {
		if *n < 1 || *n > maxDrawn {
			return cli.WrongUsage(fmt.Sprintf("-n %d is not within 1 to %d", *n, maxDrawn), "")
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
