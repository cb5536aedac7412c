package data

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/cli"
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
