package data

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/dataset"
	"github.com/g2g-net/g2g/proto/health"
)

const dataExportLong = `Prints every sample that this node stores, whether it was loaded here or received from a peer, as a
line of CSV. Use -o json for a single array of arrays, or -o jsonl for one array per line.
"g2g data load" reads each of these formats back exactly.

The output shows the samples as they were when the command started. A running node continues to load
and replicate data in the meantime. Nodes that hold the same samples print them in the same order,
which is not the order in which they were loaded.

The CSV starts with a header if any node has loaded a file with column names. The command warns and
omits it if nodes have loaded the columns in different orders, or if "g2g data load" would mistake
the names for data.

If the export fails or is interrupted, the command reports that the output is incomplete and exits
with a nonzero status. Check that status, because incomplete CSV can look like a complete file.`

func dataExportCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:     "export",
		Short:   "Print all stored samples",
		Long:    dataExportLong,
		Example: "  g2g data export > samples.csv\n  g2g data export -o jsonl | gzip > samples.jsonl.gz",
		Args:    cli.ExactArgs(0),
	}
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)
	c.RunE = func(c *cobra.Command, _ []string) error {
		return withData(c.Context(), a, func(d sampleStore) error { return exportData(c.Context(), a, d, f.Value) })
	}
	return c
}

// exportData prints all samples of d in the given format.
func exportData(ctx context.Context, a *cli.App, d sampleStore, format string) error {
	e := &exporter{a: a, progress: newProgress(a)}
	e.encoder = sampleEncoder{format: format, forTerminal: a.Screen || cli.IsTerminal(a.Out)}
	if e.encoder.forTerminal { // the progress line would mix with the samples
		e.progress.hidden = true
	}

	e.progress.step("exporting")
	err := d.Export(ctx, e.begin, func(samples [][]float32) error { return e.write(ctx, samples) })
	if err == nil {
		err = e.end(ctx)
	}
	e.progress.clear()
	if err != nil {
		return e.failure(cli.PreferCause(ctx, err))
	}

	if e.encoder.omittedHeader {
		a.Warn("the output has no header, because g2g data load would not recognize these column names as one: %s",
			abbreviate(cli.Map(e.encoder.columns, cli.Printable)))
	}
	if stat, err := d.Stat(ctx); err == nil && stat.swappedColumns {
		a.Warn("%s", stat.swappedWarning())
	}
	if e.count == 0 {
		a.Note("the node has no samples, so there is nothing to export")
	}
	return nil
}

// An exporter prints the samples of an export, and verifies them against what the node announced.
type exporter struct {
	a        *cli.App
	progress *progress
	encoder  sampleEncoder

	begun            bool
	count, dimension int // as announced
	received         int
}

func (e *exporter) begin(count, dimension int, columns []string) error {
	e.begun = true
	e.count = count
	e.dimension = dimension
	e.encoder.columns = columns
	e.showCount()
	return nil
}

// write prints a batch of samples.
func (e *exporter) write(ctx context.Context, samples [][]float32) error {
	for _, sample := range samples {
		if len(sample) != e.dimension {
			return fmt.Errorf("the node announced dimension %d, but sent a sample of dimension %d", e.dimension, len(sample))
		}
	}
	if err := e.print(ctx, e.encoder.encode(samples)); err != nil {
		return err
	}

	e.received += len(samples)
	if e.progress.due() {
		e.showCount()
	}
	return nil
}

func (e *exporter) showCount() {
	e.progress.step("exporting: %d of %d samples%s", e.received, e.count, percentage(int64(e.received), int64(e.count)))
}

// end completes the output if all samples have arrived. Otherwise a JSON array stays open, so that no parser accepts it.
func (e *exporter) end(ctx context.Context) error {
	if e.received != e.count {
		return fmt.Errorf("the node announced %s, but sent %d", health.Count(e.count, "sample"), e.received)
	}
	return e.print(ctx, e.encoder.finish())
}

// print writes text to standard output. It returns as soon as ctx is done, even if the reader has stalled.
func (e *exporter) print(ctx context.Context, text []byte) error {
	if len(text) == 0 {
		return nil
	}
	_, err := cli.Await(ctx, func() (int, error) { return e.a.Out.Write(text) })
	return err
}

// failure explains that err has cut the output short, unless the node refused to begin the export.
func (e *exporter) failure(err error) error {
	if !e.begun && cli.CodeOf(err) == cli.ExitFailed {
		return err
	}
	return fmt.Errorf("the output is incomplete: %w", err)
}

// layoutRows is the number of rows from which package dataset infers the layout of a table.
const layoutRows = 100

// A sampleEncoder formats a stream of samples as JSON, as JSON lines or, for any other format, as CSV. Package dataset
// reads the result back exactly, without options.
type sampleEncoder struct {
	format      string
	columns     []string // for the header of CSV; nil for none
	forTerminal bool     // control characters in the names are escaped

	omittedHeader bool // the names would not be read back as a header

	held    [][]float32 // the first samples, until there are enough to decide on the header
	encoded int
	text    []byte
}

// encode returns the text for the next samples, which is valid until the next call. It holds back up to layoutRows
// samples.
func (e *sampleEncoder) encode(samples [][]float32) []byte {
	e.text = e.text[:0]
	if e.encoded > 0 {
		e.appendSamples(samples)
		return e.text
	}

	e.held = append(e.held, samples...)
	if len(e.held) >= layoutRows {
		e.appendHeld()
	}
	return e.text
}

// finish returns the rest of the text.
func (e *sampleEncoder) finish() []byte {
	e.text = e.text[:0]
	if len(e.held) > 0 {
		e.appendHeld()
	}

	switch {
	case e.format != cli.AsJSON:
		return e.text
	case e.encoded == 0:
		return []byte("[]\n")
	}
	return append(e.text, "\n]\n"...)
}

// appendHeld starts the text with the header, if there is one, and the samples that were held back.
func (e *sampleEncoder) appendHeld() {
	isCSV := e.format != cli.AsJSON && e.format != cli.AsLines
	if isCSV && len(e.columns) > 0 {
		names := e.columns
		if e.forTerminal {
			names = cli.Map(names, cli.Printable)
		}
		header := strings.Join(cli.Map(names, quoteName), ",") + "\n"

		e.omittedHeader = !readsBack(header, e.columns, e.held[:min(len(e.held), layoutRows)])
		if !e.omittedHeader {
			e.text = append(e.text, header...)
		}
	}

	e.appendSamples(e.held)
	e.held = nil
}

func (e *sampleEncoder) appendSamples(samples [][]float32) {
	for _, sample := range samples {
		switch e.format {
		case cli.AsJSON:
			before := ",\n  ["
			if e.encoded == 0 {
				before = "[\n  ["
			}
			e.text = append(appendValues(append(e.text, before...), sample), ']')
		case cli.AsLines:
			e.text = append(appendValues(append(e.text, '['), sample), "]\n"...)
		default:
			e.text = append(appendValues(e.text, sample), '\n')
		}
		e.encoded++
	}
}

// appendValues appends the shortest exact form of each value, separated by commas.
//
// A whole number gets a decimal point. The loader takes only integers for row numbers, for a header or for the parts of
// a number such as 1,200, so this rules out all of its guesses about the values.
func appendValues(text []byte, sample []float32) []byte {
	for i, x := range sample {
		if i > 0 {
			text = append(text, ',')
		}
		start := len(text)
		text = strconv.AppendFloat(text, float64(x), 'g', -1, 32)
		// Only a whole number can lack both characters, and that is much quicker to test.
		if isWhole := float64(x) == math.Trunc(float64(x)); isWhole && !bytes.ContainsAny(text[start:], ".e") {
			text = append(text, ".0"...)
		}
	}
	return text
}

// quoteName returns a name as a cell of CSV. It quotes more than RFC 4180 requires, because readers that detect the
// separator also split at spaces, tabs and semicolons.
func quoteName(name string) string {
	isSpecial := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("_-.", r)
	}
	if name != "" && !strings.ContainsFunc(name, isSpecial) {
		return name
	}
	return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
}

// readsBack reports whether the loader finds exactly the given samples below header, also on a node that has the given
// column names. No quoting keeps it from reading a name such as 2024, NA or [1] as data, and only the loader knows
// all such cases.
func readsBack(header string, columns []string, samples [][]float32) bool {
	text := []byte(header)
	for _, sample := range samples {
		text = append(appendValues(text, sample), '\n')
	}

	var read [][]float32
	report, err := dataset.Read(bytes.NewReader(text), dataset.Options{Order: columns}, func(sample []float32) error {
		read = append(read, sample)
		return nil
	})
	// Columns that were swapped may differ only in later rows.
	inOrder := slices.IsSortedFunc(report.Columns, func(a, b dataset.Column) int { return a.Number - b.Number })
	return err == nil && report.Bad == 0 && inOrder && slices.EqualFunc(read, samples, slices.Equal)
}
