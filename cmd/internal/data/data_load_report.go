package data

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/dataset"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/proto/health"
)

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
