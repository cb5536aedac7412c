package data

import (
	"context"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/dataset"
	"github.com/g2g-net/g2g/node/store"
)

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
