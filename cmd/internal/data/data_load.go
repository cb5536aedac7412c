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
	"github.com/g2g-net/g2g/cmd/internal/dataset"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/proto/health"
)

const dataLoadLong = `The input can be a table, JSON, a NumPy .npy array or an .fvecs file. Table columns can be separated
by commas, tabs, semicolons or spaces. The command skips headers, comments, text columns, row numbers
and labeled rows of totals or averages, and reports what it skipped. If one column holds an entire
vector in each cell, such as "[0.25, -0.5]", only that column is loaded. The command warns if it
loads a column that looks like an ID or a timestamp. If a table can be read in two ways, the command
loads nothing and names the option for each way.

Samples that the node already has are skipped and counted as duplicates.

Loading is atomic. If any value is invalid, or the input is truncated or is not data, the command
loads nothing, reports the problem and exits with status 1. With --skip-incomplete, it skips
and counts the rows that lack a value, but fails if no row remains.

With --replace, the command also deletes any sample that was loaded on this node earlier and is not
in FILE. These deletions replicate to peers too. Samples of another dimension than the stored ones
need --replace, which then also drops the samples that came from peers. The command warns of that,
and on a terminal it asks for confirmation.

A node that is full drops samples that it received from peers in favor of its own, and the command
warns of that. It drops only those that a running member has confirmed. If there are too few, or the
node is stopped, the command loads nothing.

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

// A loadPlan is the options of a load, adjusted to the samples that the node already has.
type loadPlan struct {
	loadOptions
	before  dataView
	appends bool // the node keeps samples that it loaded earlier
}

// planLoad finds the dimension and the column order that the input has to match.
func planLoad(ctx context.Context, d sampleStore, o loadOptions) (plan loadPlan, err error) {
	plan.loadOptions = o
	if plan.before, err = d.Stat(ctx); err != nil {
		return plan, err
	}

	plan.appends = !o.replace && plan.before.Received < plan.before.Count
	if !o.replace && plan.before.Count > 0 {
		plan.Dimension = plan.before.Dimension
	}
	if plan.appends || plan.before.Received > 0 {
		plan.Order = plan.before.columns
	}
	return plan, nil
}

// changesDimension reports whether the node has samples of another dimension than the input.
func (p loadPlan) changesDimension(input dataset.Report) bool {
	return p.before.Count > 0 && p.before.Dimension != input.Dimension
}

// warnings returns what the user should know before the input is committed.
func (p loadPlan) warnings(input dataset.Report) []string {
	warnings := slices.Clone(input.Warnings)
	if p.changesDimension(input) {
		warnings = append(warnings, dimensionWarning(p.before, input.Dimension))
	}

	joinsPeerSamples := p.before.Received > 0 && !p.changesDimension(input)
	orderIsOpen := p.Order == nil && p.Columns == "" // neither stored names nor --columns decide it
	if (p.appends || joinsPeerSamples) && orderIsOpen && columnNames(input) != nil {
		warnings = append(warnings,
			"the columns are loaded in the order of the input, because the column names of the earlier samples are unknown; to choose the order, use --columns")
	}

	// Without --columns, the input has been rearranged. A replacement may be what corrects a wrong order.
	names := columnNames(input)
	if p.Columns != "" && !p.replace && len(names) == len(p.Order) && store.ColumnsSwapped(p.Order, names) {
		warnings = append(warnings,
			"--columns selects another order than that of the earlier samples, which is "+abbreviate(cli.Map(p.Order, cli.Printable)))
	}
	if p.before.swappedColumns && !p.replace {
		warnings = append(warnings, p.before.swappedWarning())
	}

	if len(p.whyLocal) > 0 {
		warnings = append(warnings, "the samples stay on this node and do not replicate, because "+strings.Join(p.whyLocal, " and "))
	}
	return warnings
}

// loadData reads the samples in input, loads them into d, and prints the result. It loads nothing if any sample is
// invalid, or if the user declines a change of dimension.
func loadData(ctx context.Context, a *cli.App, d sampleStore, input io.Reader, o loadOptions) error {
	plan, err := planLoad(ctx, d, o)
	if err != nil {
		return err
	}

	load, err := d.Begin(ctx, store.LoadOptions{Replace: o.replace, DryRun: o.dryRun})
	if err != nil {
		return err
	}
	p := newProgress(a)
	defer p.clear()
	report, first, err := readSamples(ctx, p, input, plan.Options, load)
	if err != nil || report.Bad > 0 {
		return errors.Join(readFailure(err, report, plan.Options), load.Abort())
	}

	result := loadResultView{DryRun: o.dryRun, FirstSample: first, Warnings: cli.NonNil(plan.warnings(report))}
	for _, warning := range result.Warnings {
		p.clear()
		a.Warn("%s", warning)
	}
	if plan.changesDimension(report) && !o.yes && !o.dryRun {
		p.clear()
		if err := confirmReplace(ctx, a, o.fromStdin); err != nil {
			return errors.Join(err, load.Abort())
		}
	}

	if result.loadedView, err = commitLoad(ctx, p, load, report, o.dryRun); err != nil {
		return err
	}
	warnIfDisplacing(a, &result)
	result.describeInput(report)

	defer noteDuration(a, result.loadedView, o)
	if o.dryRun {
		return printDryRun(a, result, report, o.output)
	}
	return printLoad(a, result, o)
}

// columnNames returns the names of the columns, or nil unless each value has one. It also returns nil for a single column,
// whose order cannot be wrong.
func columnNames(input dataset.Report) []string {
	names := cli.Map(input.Columns, func(c dataset.Column) string { return c.Name })
	if len(names) < 2 || len(names) != input.Dimension || slices.Contains(names, "") {
		return nil
	}
	return names
}

// readSamples adds the samples of the input to load, and returns the first of them.
func readSamples(
	ctx context.Context, p *progress, input io.Reader, o dataset.Options, load dataLoad,
) (report dataset.Report, first []float32, err error) {
	input, percentRead, err := meter(input)
	if err != nil {
		return report, nil, err
	}
	p.step("reading the input")

	n := 0
	report, err = dataset.Read(input, o, func(sample []float32) error {
		n++
		if n == 1 {
			first = slices.Clone(sample)
		}
		if p.due() {
			p.step("reading the input: %s%s", health.Count(n, "sample"), percentRead())
		}

		if err := context.Cause(ctx); err != nil {
			return err
		}
		return load.Add(sample)
	})
	return report, first, err
}

// commitLoad commits the load of an input. That can take longer than reading it, so it has no time limit.
func commitLoad(ctx context.Context, p *progress, load dataLoad, input dataset.Report, dryRun bool) (loadedView, error) {
	defer p.clear()
	if dryRun {
		p.step("checking %s", health.Count(input.Samples, "sample"))
		return load.Commit(nil)
	}

	p.step("storing %s", health.Count(input.Samples, "sample"))
	loaded, err := load.Commit(columnNames(input))
	if err != nil && cli.CodeOf(err) == cli.ExitInterrupted {
		// A node that has received the request to commit does not stop for its client.
		return loaded, &cli.Failure{
			Why: cli.PreferCause(ctx, err), Hint: `the node may still store all of the samples; check with "g2g data stat"`,
		}
	}
	return loaded, err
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

// readFailure explains why the input was rejected.
func readFailure(err error, r dataset.Report, o dataset.Options) error {
	if refusal, ok := errors.AsType[*dataset.Refusal](err); ok {
		return &cli.Failure{Why: fmt.Errorf("nothing was loaded: %w", err), Hint: refusal.Hint, Code: cli.ExitFailed}
	}
	if err != nil {
		return err
	}

	unit := "line"
	if r.Faults[0].Binary {
		unit = "row"
	}

	var lines strings.Builder
	for _, invalid := range r.Faults {
		lines.WriteString("\n  " + invalid.String())
	}
	if more := r.Bad - len(r.Faults); more > 0 {
		fmt.Fprintf(&lines, "\n  and %d more", more)
	}

	hint := "fix these " + unit + "s and load the file again"
	skippable := health.Count(r.Incomplete, "incomplete row")
	switch {
	case o.SkipIncomplete, r.Incomplete == 0:
	case r.Incomplete == r.Bad:
		hint += "; to load the file without its " + skippable + ", add --skip-incomplete"
	default:
		hint += "; --skip-incomplete would skip only the " + skippable
	}
	if o.Dimension > 0 {
		hint += fmt.Sprintf("; the existing samples have %d values each", o.Dimension)
	}

	return &cli.Failure{
		Why:  fmt.Errorf("%s; nothing was loaded%s", health.Count(r.Bad, "invalid "+unit), lines.String()),
		Hint: hint,
		Code: cli.ExitFailed,
	}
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
	v.Format = report.Format
	v.Columns = cli.Map(report.Columns, func(c dataset.Column) columnView { return columnView(c) })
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

// dimensionWarning describes what a load of another dimension does to the stored samples.
func dimensionWarning(before dataView, dimension int) string {
	var effects []string
	if own := before.Count - before.Received; own > 0 {
		effects = append(effects, fmt.Sprintf("deletes the %s loaded on this node (also on its peers)", health.Count(own, "sample")))
	}
	if before.Received > 0 {
		effects = append(effects, fmt.Sprintf("drops the %s received from peers", health.Count(before.Received, "sample")))
	}
	return fmt.Sprintf("this load changes the dimension from %d to %d, which %s",
		before.Dimension, dimension, strings.Join(effects, " and "))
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
	warning := fmt.Sprintf("this load %s samples of other nodes, which may then have no replica, because this node is full; %s",
		verb, api.CapacityAdvice)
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
			config.Bytes(o.rate), health.Span(time.Duration(min(seconds, 1e9))*time.Second)) //nolint:gosec // at most 64 MiB
		a.Note(`to speed that up, raise the rate on every node, as in "g2g config set data.rate 64MiB"`)
	}
}

// printLoad prints the result of a load that was committed.
func printLoad(a *cli.App, r loadResultView, o loadOptions) error {
	removed := ""
	if o.replace {
		removed = fmt.Sprintf(", %d removed", r.Removed)
	}
	a.Note("%s added, %d already present%s; the node now has %s of dimension %d",
		health.Count(r.Added, "sample"), r.Duplicates, removed, health.Count(r.Count, "sample"), r.Dimension)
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
