// Package data implements g2g data and signature, which manage a node's samples and data signature.
// It uses the running node if there is one, and otherwise the data directory. Parsing input files
// belongs to cmd/internal/dataset.
package data

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/proto/health"
)

const dataLong = `A node's data is a set of samples. Each sample is a vector of 1 to 4,096 numbers, and all samples
must have the same dimension. A node stores unique samples in its data directory, up to data.capacity
(100,000 by default), and publishes a statistical summary of them, called its data signature.

Loaded data replicates to all members of the network, with two exceptions: client-mode nodes, and
nodes that set signature.source = "application". To turn off replication on a node, set
data.rate = "0" in its g2g.toml. To wait until the active peers have the data, run
"g2g wait --for replicated" on the node that loaded it.`

// A dataView is the JSON output of g2g data stat.
type dataView struct {
	Count     int   `json:"count"`
	Dimension int   `json:"dimension"`
	Bytes     int64 `json:"bytes"`
	Received  int   `json:"received"` // samples that came from peers
	api.ReplicationView
	Hash         string `json:"hash"`          // of the samples; empty if there is none
	OverCapacity bool   `json:"over_capacity"` // only a running node can know

	columns        []string // nil if the names are unknown
	swappedColumns bool     // another origin has one of those names in another position
}

// swappedWarning is for a node whose swappedColumns is set.
func (v dataView) swappedWarning() string {
	return "the samples of another node have the same columns in another order than " + abbreviate(cli.Map(v.columns, cli.Printable)) +
		"; to correct that, load them there again with --replace and --columns"
}

// A loadedView is the result of a load.
type loadedView struct {
	Added      int      `json:"added"`
	Duplicates int      `json:"duplicates"`
	Removed    int      `json:"removed"` // stored samples that are not in the file
	Count      int      `json:"count"`   // samples stored after the load
	Dimension  int      `json:"dimension"`
	Bytes      int64    `json:"bytes"`
	Header     bool     `json:"header"`   // the first line was treated as a header
	Labels     bool     `json:"labels"`   // a column of text was left out
	LeftOut    []string `json:"left_out"` // lines and columns that are part of no sample
	Bad        int      `json:"bad"`      // invalid lines; if there are any, nothing was added
	Faults     []string `json:"faults"`   // the first few invalid lines

	displaces bool // received samples are dropped because the store is full
}

// NewDataCommand returns the data command.
func NewDataCommand(a *cli.App) *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:     "data",
		Short:   "Load and inspect replicated data",
		Long:    "Loads, inspects, exports and deletes data. Only origins and purge need a running node.\n\n" + dataLong,
		Example: "  g2g data load vectors.csv\n  g2g wait --for replicated\n  g2g data stat",
	}, dataLoadCommand(a), dataStatCommand(a), dataSampleCommand(a), dataExportCommand(a), dataClearCommand(a),
		dataOriginsCommand(a), dataPurgeCommand(a))
}

// A sampleStore is a node's samples, accessed through the running node or directly on disk.
type sampleStore interface {
	Stat(ctx context.Context) (dataView, error)
	Draw(ctx context.Context, n int) ([][]float32, error)
	// Export describes all samples to begin, and then passes them to send in batches, which send may retain.
	Export(ctx context.Context, begin func(count, dimension int, columns []string) error, send func([][]float32) error) error
	// Begin starts a load, which must end with Commit or Abort. Its Add may retain the sample.
	Begin(ctx context.Context, opt store.LoadOptions) (dataLoad, error)
	// Clear deletes the samples loaded on this node or, with received, those from peers.
	Clear(ctx context.Context, received bool) (removed int, err error)
}

// A dataLoad is a load in progress. Its samples are stored only by Commit.
type dataLoad interface {
	Add(sample []float32) error
	// Commit stores the samples under the names of their columns, which may be nil.
	Commit(columns []string) (loadedView, error)
	Abort() error
}

// withData calls use with the samples of the running node, or else of the data directory.
func withData(ctx context.Context, a *cli.App, use func(sampleStore) error) error {
	dir, err := a.Dir()
	if err != nil {
		return err
	}
	node, err := api.OpenDir(ctx, dir)
	switch {
	case err == nil:
		defer node.Close()
		return node.Explain(ctx, use(nodeData{node}))
	case !errors.Is(err, api.ErrNoNode):
		return err
	}
	return withStoppedData(a, dir, err, use)
}

func dataStatCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "stat",
		Short: "Show the stored samples and the progress of replication",
		Long: `Shows how many samples this node stores, how many came from peers, their dimension and their total
size in bytes.

The size includes only the sample values. The database file is larger because it also contains
partly filled and free pages.

Nodes that show the same hash hold the same samples, which equal counts do not prove. A node that
has never held data has no hash.

If the node is running, the command also shows the rates of replication over the last ten seconds,
its progress, and whether this node's data.rate is the limit. A capacity line ("over_capacity" in
JSON) appears if the network holds more samples than a node can store, and some of this node's have
no other copy or the node cannot tell.`,
		Example: "  g2g data stat\n  g2g data stat -o json | jq -r .hash",
		Args:    cli.ExactArgs(0),
	}

	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)

	c.RunE = func(c *cobra.Command, _ []string) error {
		return withData(c.Context(), a, func(d sampleStore) error {
			stat, err := d.Stat(c.Context())
			if err != nil {
				return err
			}

			fields := []cli.Field{
				{Label: "samples", Value: strconv.Itoa(stat.Count)},
				{Label: "received", Value: strconv.Itoa(stat.Received)},
				{Label: "dimension", Value: strconv.Itoa(stat.Dimension)},
				{Label: "bytes", Value: strconv.FormatInt(stat.Bytes, 10)},
				{Label: "hash", Value: stat.Hash},
			}
			if node, running := d.(nodeData); running {
				fields = append(fields, addReplication(c.Context(), a, node, &stat)...)
			}
			fields = append(fields, api.CapacityFields(stat.OverCapacity)...)
			return cli.WriteObject(a.Out, f.Value, stat, "", fields)
		})
	}
	return c
}

// addReplication adds the rates and the progress of a running node's replication to stat, and returns their rows.
func addReplication(ctx context.Context, a *cli.App, node nodeData, stat *dataView) []cli.Field {
	p, err := node.Snapshot(ctx)
	if err != nil {
		a.Warn("cannot show the progress of replication: %v", err)
		return nil
	}
	stat.ReplicationView = p.Self.Status.Data.ReplicationView
	return append([]cli.Field{{Label: "rates", Value: stat.Rates()}}, stat.Fields(uint64(max(0, stat.Count)))...)
}

func dataClearCommand(a *cli.App) *cobra.Command {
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
		var whyLocal []string
		var stopped bool
		if !*received {
			whyLocal, _, stopped = whyDataStaysLocal(c.Context(), a)
		}

		return withData(c.Context(), a, func(d sampleStore) error {
			removed, err := d.Clear(c.Context(), *received)
			if err != nil {
				return err
			}

			a.Note("%s removed", health.Count(removed, "sample"))
			switch {
			case removed == 0: // there is no deletion to replicate
			case len(whyLocal) > 0:
				a.Warn("the deletion does not replicate, because %s", strings.Join(whyLocal, " and "))
			case stopped:
				a.Note(`peers keep their copies until this node runs again; if it never will, evict it and use "g2g data purge"`)
			}

			return cli.WriteObject(a.Out, f.Value, struct {
				Removed int `json:"removed"`
			}{removed}, "", nil)
		})
	}
	return c
}

// maxDrawn is the most samples that a node returns from one call.
const maxDrawn = 1000

func dataSampleCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "sample [-n N]",
		Short: "Print randomly selected samples",
		Long: `Selects stored samples at random, without repetition, and prints each as a line of CSV. Use
-o json for a single array of arrays, or -o jsonl for one array per line. To print all samples, use
"g2g data export".`,
		Example: "  g2g data sample -n 10\n  g2g data sample -n 100 -o jsonl > some.jsonl",
		Args:    cli.ExactArgs(0),
	}
	n := c.Flags().IntP("number", "n", 10, fmt.Sprintf("number of samples to print (1 to %d)", maxDrawn))
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := cli.CheckRange("-n", *n, 1, maxDrawn); err != nil {
			return err
		}
		return withData(c.Context(), a, func(d sampleStore) error {
			samples, err := d.Draw(c.Context(), *n)
			if err != nil {
				return err
			}
			return printSamples(a, f.Value, samples)
		})
	}
	return c
}

// printSamples prints the samples as JSON, as JSON lines or, for any other format, as CSV.
func printSamples(a *cli.App, format string, samples [][]float32) error {
	switch format {
	case cli.AsJSON:
		return cli.WriteJSON(a.Out, cli.NonNil(samples))
	case cli.AsLines:
		return cli.WriteLines(a.Out, samples)
	}
	var b strings.Builder
	for _, sample := range samples {
		b.WriteString(strings.Join(formatValues(sample, -1), ",") + "\n")
	}
	_, err := io.WriteString(a.Out, b.String())
	return err
}

// formatValues formats each value with the given number of significant digits, or exactly if digits is -1.
func formatValues(values []float32, digits int) []string {
	return cli.Map(values, func(x float32) string { return strconv.FormatFloat(float64(x), 'g', digits, 32) })
}
