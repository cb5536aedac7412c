package data

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/dataset"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

const dataLoadLong = `The input can be a table, JSON, a NumPy .npy array or an .fvecs file. Table columns can be separated
by commas, tabs, semicolons or spaces. The command skips headers, comments, text columns and row
numbers, and reports what it skipped. If one column holds an entire vector in each cell, such as
"[0.25, -0.5]", only that column is loaded. The command warns if it loads a column that looks like
an ID or a timestamp. If a table can be read in two ways, the command warns and names the option
for the other way.

Samples that the node already has are skipped and counted as duplicates.

Loading is atomic. If any value is invalid, or the input is truncated or is not data, the command
loads nothing, reports the problem and exits with status 1. With --skip-incomplete, it skips
and counts the rows that lack a value, but fails if no row remains.

With --replace, the command also deletes any sample that was loaded on this node earlier and is not
in FILE. These deletions replicate to peers too. If the dimension changes, the command warns, and on
a terminal it asks for confirmation.

A node that is full drops samples that it received from peers in favor of its own. The command warns
if that happens, because those samples may then have no replica.

With --dry-run, the command still validates the whole file.`

type loadOptions struct {
	dataset.Options
	replace, yes bool
	dryRun       bool
	fromStdin    bool
	output       string
	whyLocal     []string // reasons why the node does not replicate
	rate         uint64   // data.rate, or 0 if it is unknown
}

// A loadResultView is the JSON output of g2g data load.
type loadResultView struct {
	loadedView
	DryRun      bool         `json:"dry_run"`
	Format      string       `json:"format"`
	Columns     []columnView `json:"columns"`
	FirstSample []float32    `json:"first_sample"`
	Warnings    []string     `json:"warnings"`
	Incomplete  int          `json:"incomplete"` // rows that --skip-incomplete has skipped
}

// describeInput adds what the node cannot know about the input of a load.
func (v *loadResultView) describeInput(report dataset.Report) {
	v.Header = report.Header
	v.Labels = report.Labels
	v.Incomplete = report.Incomplete
	v.Faults = []string{}
	v.LeftOut = cli.NonNil(report.LeftOut)
}

type columnView struct {
	Number int    `json:"number"`
	Name   string `json:"name"`
}

func dataLoadCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "load FILE|-",
		Short: "Load samples from a file and replicate them",
		Long:  "Loads samples from FILE, or from standard input if FILE is -.\n\n" + dataLong + "\n\n" + dataLoadLong,
		Example: `  g2g data load vectors.csv && g2g wait --for replicated
  g2g data load --sep ';' --columns 2-4,x export.txt
  g2g data load --replace --dry-run embeddings.npy
  zcat vectors.jsonl.gz | g2g data load -`,
		Args: cli.ExactArgs(1, "FILE"),
	}

	var o loadOptions
	c.Flags().BoolVar(&o.replace, "replace", false, "delete previously loaded samples that are not in the file")
	c.Flags().BoolVar(&o.dryRun, "dry-run", false, "report what would be loaded without changing anything")
	c.Flags().BoolVar(&o.yes, "yes", false, "do not ask for confirmation if --replace changes the dimension")
	c.Flags().StringVar(&o.Separator, "sep", "",
		"column separator: a single character, tab or space (default: auto-detect)")
	c.Flags().BoolVar(&o.Header, "header", false, "treat the first line as a header")
	c.Flags().BoolVar(&o.NoHeader, "no-header", false, "treat the first line as data")
	c.Flags().StringVar((*string)(&o.Quoting), "quoting", "",
		"csv if double quotes enclose cells, or none if they are ordinary characters (default: auto-detect)")
	c.Flags().StringVar((*string)(&o.Decimal), "decimal", "",
		"decimal separator, point or comma; the other one then separates thousands (default: auto-detect)")
	c.Flags().StringVar(&o.Columns, "columns", "",
		"columns to load, in order, as 1-based numbers, ranges or names (for example, 2-4,x)")
	c.Flags().BoolVar(&o.SkipIncomplete, "skip-incomplete", false, "skip rows with a missing value, such as an empty cell, NA or NaN")
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)

	c.RunE = func(c *cobra.Command, args []string) error {
		if separator, ok := map[string]string{"tab": "\t", `\t`: "\t", "space": " "}[o.Separator]; ok {
			o.Separator = separator
		}

		if c.Flags().Changed("sep") && utf8.RuneCountInString(o.Separator) != 1 {
			return cli.WrongUsage(fmt.Sprintf("--sep must be a single character, got %q", o.Separator),
				"try --sep ';' or --sep tab")
		}
		if !slices.Contains([]dataset.Quoting{"", dataset.QuotingCSV, dataset.QuotingNone}, o.Quoting) {
			return cli.WrongUsage(fmt.Sprintf("--quoting must be csv or none, got %q", o.Quoting), "")
		}
		if !slices.Contains([]dataset.DecimalMark{"", dataset.DecimalPoint, dataset.DecimalComma}, o.Decimal) {
			return cli.WrongUsage(fmt.Sprintf("--decimal must be point or comma, got %q", o.Decimal), "")
		}
		if o.Header && o.NoHeader {
			return cli.WrongUsage("--header and --no-header cannot be used together", "")
		}

		o.Name, o.output = args[0], f.Value
		return loadFile(c.Context(), a, o)
	}
	return c
}

// loadFile loads the file o.Name, or standard input, into the running node or its data directory.
func loadFile(ctx context.Context, a *cli.App, o loadOptions) error {
	input, closeInput, err := open(ctx, a, o.Name)
	if err != nil {
		return err
	}
	defer closeInput()
	o.fromStdin = o.Name == "-" || o.Name == "/dev/stdin"
	o.whyLocal, o.rate, _ = whyDataStaysLocal(ctx, a) // before withData locks the directory
	return withData(ctx, a, func(d sampleStore) error { return loadData(ctx, a, d, input, o) })
}

// whyDataStaysLocal returns the reasons why the node does not replicate its samples, its data.rate, and whether it
// is a member that is not running. It ignores a membership or configuration that it cannot read, because that need
// not prevent a load.
func whyDataStaysLocal(ctx context.Context, a *cli.App) (reasons []string, rate uint64, stopped bool) {
	dir, err := a.Dir()
	if err != nil {
		return nil, 0, false
	}
	if m, running, err := local.CurrentMembership(ctx, dir); err == nil {
		stopped = !running && m.ID != ""
		if m.Mode == pki.Client.String() {
			reasons = append(reasons, "the node is in client mode")
		}
		if m.Evicted() {
			reasons = append(reasons, "the node is no longer a member")
		}
	}
	source, rate := dataSettings(ctx, a, dir)
	if source == config.SourceApplication {
		reasons = append(reasons, `signature.source is "application"`)
	}
	if source != "" && rate == 0 {
		reasons = append(reasons, `data.rate is "0"`)
	}
	return reasons, rate, stopped
}

// dataSettings returns signature.source and data.rate of the running node, or else of the
// configuration. The source is empty if neither can be read.
func dataSettings(ctx context.Context, a *cli.App, dir string) (source string, rate uint64) {
	if node, err := api.Dial(ctx, dir); err == nil {
		defer node.Close()
		if stat, err := (nodeData{node}).stat(ctx); err == nil && stat.GetSource() != "" {
			return stat.GetSource(), stat.GetRate()
		}
	}
	loaded, err := config.Load(dir, a.Getenv, nil)
	if err != nil {
		return "", 0
	}
	return loaded.Config.Signature.Source, uint64(max(0, loaded.Config.Data.Rate))
}

// loadData reads the samples in input, loads them into d, and prints the result. It loads nothing if any sample is
// invalid, or if the user declines a change of dimension.
func loadData(ctx context.Context, a *cli.App, d sampleStore, input io.Reader, o loadOptions) error {
	before, err := d.Stat(ctx)
	if err != nil {
		return err
	}
	dir, err := a.Dir()
	if err != nil {
		return err
	}

	appends := !o.replace && before.Received < before.Count // the node keeps samples that it loaded earlier
	if appends {
		o.Dimension = before.Dimension // otherwise the load replaces the stored samples
	}
	if appends || before.Received > 0 {
		o.Order = storedColumns(ctx, d, dir, before)
	}

	load, err := d.Begin(ctx, store.LoadOptions{Replace: o.replace, DryRun: o.dryRun})
	if err != nil {
		return err
	}
	report, first, varied, err := readSamples(ctx, a, input, o.Options, load)
	if err != nil || report.Bad > 0 {
		return errors.Join(readFailure(err, report, o.Options), load.Abort())
	}

	result := loadResultView{DryRun: o.dryRun, Format: report.Format, FirstSample: first, Warnings: cli.NonNil(report.Warnings)}
	result.Columns = cli.Map(report.Columns, func(c dataset.Column) columnView { return columnView(c) })
	changesDimension := before.Count > 0 && before.Dimension != report.Dimension
	if changesDimension {
		result.Warnings = append(result.Warnings, dimensionWarning(before, report.Dimension))
	}

	names := columnNames(report.Columns)
	joinsPeerSamples := before.Received > 0 && !changesDimension && store.ReadColumns(dir) != nil
	// Warn if named columns join stored samples, and neither stored names nor --columns decide their order.
	if (appends || joinsPeerSamples) && o.Order == nil && names != nil && o.Columns == "" {
		result.Warnings = append(result.Warnings,
			"the columns are loaded in the order of the input, because the column names of the earlier samples are unknown; to choose the order, use --columns")
	}

	if len(o.whyLocal) > 0 {
		result.Warnings = append(result.Warnings,
			"the samples stay on this node and do not replicate, because "+strings.Join(o.whyLocal, " and "))
	}
	for _, warning := range result.Warnings {
		a.Warn("%s", warning)
	}

	if changesDimension && o.replace && !o.yes && !o.dryRun {
		if err := confirmReplace(ctx, a, o.fromStdin); err != nil {
			return errors.Join(err, load.Abort())
		}
	}

	if result.loadedView, err = load.Commit(); err != nil {
		return err
	}

	warnIfDisplacing(a, &result)
	result.describeInput(report)

	defer noteDuration(a, result.loadedView, o)
	if o.dryRun {
		return printDryRun(a, result, report, o.output)
	}

	// Keep the stored column names only if the load appended to their samples under other names.
	if !appends || o.Order == nil || slices.Equal(names, o.Order) {
		saveColumnNames(a, dir, store.Header{Names: names, Sample: varied})
	}
	return printLoad(a, result, o)
}

// warnIfDisplacing prints a warning, and adds it to the result, if the load drops replicas for lack of capacity.
func warnIfDisplacing(a *cli.App, r *loadResultView) {
	if !r.displaces {
		return
	}
	verb := "displaced"
	if r.DryRun {
		verb = "would displace"
	}
	warning := fmt.Sprintf("this load %s samples of other nodes, which may then have no replica, because a node stores at most %d; %s",
		verb, store.MaxSamples, api.CapacityAdvice)
	r.Warnings = append(r.Warnings, warning)
	a.Warn("%s", warning)
}

// noteDuration prints how long the added samples take to replicate at data.rate, if that exceeds a minute.
func noteDuration(a *cli.App, loaded loadedView, o loadOptions) {
	const overhead = 43 // bytes of a sample's kind, version and label in a transfer
	if len(o.whyLocal) > 0 || o.rate == 0 {
		return
	}
	bytesPerSample := 4*loaded.Dimension + overhead
	seconds := float64(loaded.Added) * float64(bytesPerSample) / float64(o.rate)
	if seconds > 60 {
		a.Note("at this node's data.rate of %s per second, each peer needs at least %s to fetch these samples",
			config.Bytes(o.rate), cli.Span(time.Duration(min(seconds, 1e9))*time.Second)) //nolint:gosec // at most 64 MiB
		a.Note(`to speed that up, raise the rate on every node, as in "g2g config set data.rate 64MiB"`)
	}
}

// columnNames returns the names of the columns that have one. It returns nil for a single column, whose order
// cannot be wrong.
func columnNames(columns []dataset.Column) (names []string) {
	for _, c := range columns {
		if c.Name != "" && len(columns) > 1 {
			names = append(names, c.Name)
		}
	}
	return names
}

// storedColumns returns the column names of the stored samples, or nil if they are unknown or
// describe samples that have been replaced.
func storedColumns(ctx context.Context, d sampleStore, dir string, stored dataView) []string {
	h := store.ReadHeader(dir)
	if len(h.Names) != stored.Dimension {
		return nil
	}
	if h.Sample == nil || stored.Received == stored.Count { // after g2g data clear, the names describe the peers' samples
		return h.Names
	}
	// The names are valid only while the sample that was saved with them is still stored. A dry run counts that
	// sample as a duplicate if it is.
	probe, err := d.Begin(ctx, store.LoadOptions{DryRun: true})
	if err != nil {
		return nil
	}
	_ = probe.Add(h.Sample) // Commit returns the error too
	if found, err := probe.Commit(); err != nil || found.Duplicates == 0 {
		return nil
	}
	return h.Names
}

// saveColumnNames saves the order of the columns for later loads. A failure does not undo the load.
func saveColumnNames(a *cli.App, dir string, h store.Header) {
	if h.Names == nil {
		h.Sample = nil
		if store.ReadColumns(dir) == nil { // there are no names to save, and none to erase
			return
		}
	}
	if err := h.Save(dir); err != nil {
		a.Warn("later loads will not be matched to these columns by name: %v", err)
	}
}

// readSamples adds the samples of the input to load, and returns the first of them. It also returns, as varied,
// the one of the first 100 samples that has the most distinct values. storedColumns later searches for that
// sample, which is the least likely to recur in another column order.
func readSamples(
	ctx context.Context, a *cli.App, input io.Reader, o dataset.Options, load dataLoad,
) (report dataset.Report, first, varied []float32, err error) {
	p := a.Progress("loading")
	defer p.End()

	n := 0
	mostDistinct := 0
	report, err = dataset.Read(input, o, func(sample []float32) error {
		n++
		if n == 1 {
			first = slices.Clone(sample)
		} else if n%10_000 == 0 {
			p.Step("loading: %d samples", n)
		}

		if n <= 100 {
			if distinct := len(slices.Compact(slices.Sorted(slices.Values(sample)))); distinct > mostDistinct {
				varied = slices.Clone(sample)
				mostDistinct = distinct
			}
		}

		if err := context.Cause(ctx); err != nil {
			return err
		}
		return load.Add(sample)
	})
	return report, first, varied, err
}

// dimensionWarning describes what a load of another dimension does to the stored samples.
func dimensionWarning(before dataView, dimension int) string {
	var effects []string
	if own := before.Count - before.Received; own > 0 {
		effects = append(effects, fmt.Sprintf("deletes the %s loaded on this node, including any replicas", cli.Count(own, "sample")))
	}
	if before.Received > 0 {
		effects = append(effects, fmt.Sprintf("drops the %s received from peers", cli.Count(before.Received, "sample")))
	}
	return fmt.Sprintf("this load changes the dimension from %d to %d, which %s",
		before.Dimension, dimension, strings.Join(effects, " and "))
}

// confirmReplace asks for confirmation if there is a terminal to ask on. If standard input carried
// the data, the answer is read from the controlling terminal instead.
func confirmReplace(ctx context.Context, a *cli.App, fromStdin bool) error {
	if fromStdin && !a.CanPrompt() && cli.IsTerminal(a.Err) {
		name := "/dev/tty"
		if runtime.GOOS == "windows" {
			name = "CONIN$"
		}
		if terminal, err := os.Open(name); err == nil {
			defer terminal.Close()
			a.In = terminal
		}
	}
	if !a.CanPrompt() {
		return nil
	}
	return a.Confirm(ctx, "Replace the stored samples?")
}

// printLoad prints the result of a load that was committed.
func printLoad(a *cli.App, r loadResultView, o loadOptions) error {
	removed := ""
	if o.replace {
		removed = fmt.Sprintf(", %d removed", r.Removed)
	}
	a.Note("%s added, %d already present%s; the node now has %s of dimension %d",
		cli.Count(r.Added, "sample"), r.Duplicates, removed, cli.Count(r.Count, "sample"), r.Dimension)
	if len(o.whyLocal) == 0 {
		a.Note("loaded data replicates between server-mode members unless data.rate = \"0\" is set in g2g.toml")
	}
	if len(r.LeftOut) > 0 {
		a.Note("skipped: %s", strings.Join(r.LeftOut, ", "))
	}
	return cli.WriteObject(a.Out, o.output, r, "", nil)
}

// printDryRun prints how the input was parsed, and what loading it would change.
func printDryRun(a *cli.App, r loadResultView, report dataset.Report, output string) error {
	var names []string
	for _, c := range r.Columns {
		if c.Name != "" {
			names = append(names, c.Name)
		}
	}
	columns := report.ColumnRanges()
	if len(names) > 0 {
		columns += " (" + abbreviate(names) + ")"
	}
	a.Note("dry run, so nothing was changed")
	return cli.WriteObject(a.Out, output, r, "", []cli.Field{
		{Label: "format", Value: r.Format},
		{Label: "columns", Value: columns},
		{Label: "skipped", Value: strings.Join(r.LeftOut, ", ")},
		{Label: "dimension", Value: strconv.Itoa(r.Dimension)},
		{Label: "first sample", Value: abbreviate(formatValues(r.FirstSample, -1))},
		{Label: "would add", Value: strconv.Itoa(r.Added)},
		{Label: "already present", Value: strconv.Itoa(r.Duplicates)},
		{Label: "would remove", Value: strconv.Itoa(r.Removed)},
		{Label: "would store", Value: strconv.Itoa(r.Count)},
	})
}

// abbreviate joins items with commas. It omits the middle of a long list.
func abbreviate(items []string) string {
	const head, tail = 5, 2
	if len(items) > head+tail+1 {
		items = slices.Concat(items[:head], []string{"..."}, items[len(items)-tail:])
	}
	return strings.Join(items, ", ")
}
