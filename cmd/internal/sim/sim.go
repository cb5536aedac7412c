// Package sim implements g2g sim, the command-line interface to the network simulator. It parses
// flags and prints reports; the model and the scenarios belong in node/sim.
package sim

import (
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/sim"
	"github.com/g2g-net/g2g/node/text"
	"github.com/g2g-net/g2g/proto/health"
)

// NewCommand returns the sim command.
func NewCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "sim",
		Short: "Simulate a network of up to 100,000 nodes",
		Long:  overviewHelp + "\n\n" + builtinHelp() + "\n" + sim.Language,
		Example: `  g2g sim
  g2g sim --scenario kill-half --nodes 300 --seed 7
  g2g sim --scenario hyparview -o json | jq '.runs[] | [.label, .overlay[0].reach]'
  g2g sim --scenario my.txt`,
		Args: cli.ExactArgs(0),
	}

	var o simOptions
	c.Flags().StringVar(&o.scenario, "scenario", "quiet", "name of a built-in scenario, or path to a scenario file")
	c.Flags().IntVar(&o.nodes, "nodes", 0, fmt.Sprintf("number of nodes (1 to %d); 0 uses the scenario's value", sim.MaxNodes))
	c.Flags().Float64Var(&o.minutes, "minutes", 0, "simulated duration in minutes; 0 uses the scenario's value")
	c.Flags().Uint64Var(&o.seed, "seed", 1, "random seed for the simulation")
	cli.MustComplete(c, "scenario", func(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return builtinNames(), cobra.ShellCompDirectiveDefault
	})
	f := cli.Output(c, cli.AsTable, cli.AsJSON)

	c.RunE = func(c *cobra.Command, _ []string) error {
		plans, err := cli.Await(c.Context(), o.plans)
		if err != nil {
			return err
		}
		return simulate(c.Context(), a, o, plans, f.Value)
	}
	return c
}

func builtinNames() []cobra.Completion {
	return cli.Map(sim.Builtin(), func(s sim.Scenario) string { return cobra.CompletionWithDesc(s.Name, s.About) })
}

// builtinHelp lists the built-in scenarios, each with the first sentence of its description.
func builtinHelp() string {
	var b strings.Builder
	for _, s := range sim.Builtin() {
		about, _, _ := strings.Cut(s.About, ":")
		about, _, _ = strings.Cut(about, ". ")
		fmt.Fprintf(&b, "  %-12s %s\n", s.Name, strings.TrimSuffix(about, "."))
	}
	return b.String()
}

type simOptions struct {
	scenario string
	nodes    int
	minutes  float64
	seed     uint64
}

// plans parses the scenario and applies --nodes and --minutes.
func (o simOptions) plans() ([]sim.Plan, error) {
	longest := sim.MaxLength.Minutes()
	switch {
	case o.nodes < 0 || o.nodes > sim.MaxNodes:
		return nil, cli.WrongUsage(fmt.Sprintf("invalid --nodes %d: must be between 1 and %d", o.nodes, sim.MaxNodes), "")
	case o.minutes < 0 || o.minutes > longest:
		return nil, cli.WrongUsage(fmt.Sprintf("invalid --minutes %g: must be between 0 and %g", o.minutes, longest), "")
	}

	file, text, err := o.read()
	if err != nil {
		return nil, err
	}
	plans, err := sim.Parse(file, text)
	if err != nil {
		return nil, err
	}

	for i := range plans {
		if o.nodes > 0 {
			plans[i].Nodes = o.nodes
		}
		if o.minutes > 0 {
			plans[i].Length = time.Duration(o.minutes * float64(time.Minute))
		}
		if err := plans[i].Check(); err != nil {
			return nil, cli.WrongUsage(fmt.Sprintf("scenario %s: %v", o.scenario, err), "increase --minutes")
		}
	}
	return plans, nil
}

// read returns the name and text of the built-in scenario o.scenario, or else of the file at that path.
func (o simOptions) read() (file, scenario string, err error) {
	for _, s := range sim.Builtin() {
		if s.Name == o.scenario {
			return s.Name, s.Text, nil
		}
	}
	f, err := os.Open(o.scenario)
	if err != nil {
		return "", "", &cli.Failure{
			Why:  fmt.Errorf("%q is neither a built-in scenario nor a readable file: %w", o.scenario, err),
			Hint: "run g2g help sim to see the built-in scenarios", Code: cli.ExitUsage,
		}
	}
	defer func() { _ = f.Close() }()
	data, err := io.ReadAll(io.LimitReader(f, sim.MaxScenario+1))
	return o.scenario, string(text.Plain(data)), err
}

// simView is the JSON output of g2g sim. It is the same on every machine.
type simView struct {
	Scenario string        `json:"scenario"`
	Seed     uint64        `json:"seed"`
	Runs     []*sim.Report `json:"runs"`
}

// A simulation's heap is large and long-lived, and makes little garbage for its size. Touching new
// memory costs more than collecting does: letting the heap grow to two or three times its live size
// took more CPU time than 1.5 times. While the network joins, nearly all of the heap is live, so
// there is nothing to collect until it has reached its full size.
const (
	gcPercent      = 50      // GOGC once the heap has reached its full size
	minMemoryLimit = 6 << 30 // the memory limit, unless 3/4 of RAM is more; the GC thrashes near it
	heapPerNode    = 5 << 17 // the usual heap size per node, 640 KiB
)

// collectFrom delays garbage collection until the heap reaches size, and uses gcPercent
// after that. Call it repeatedly, because the live size is updated only by a collection.
func collectFrom(size int64) {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/globals:bytes"}, {Name: "/gc/scan/stack:bytes"}}
	metrics.Read(samples)
	read := func(i int) int64 { return int64(samples[i].Value.Uint64()) } //nolint:gosec // no heap is so large
	live := read(0)
	scanned := live + read(1) + read(2)
	percent := gcPercent
	if live < size { // GOGC applies to all scanned memory, or to 4 MiB if that is more
		percent = max(gcPercent, int(min((size-live)*100/max(4<<20, scanned), math.MaxInt32)))
	}
	debug.SetGCPercent(percent)
}

// simulate runs the plans and prints their reports. It fails after printing if an invariant check failed.
func simulate(ctx context.Context, a *cli.App, o simOptions, plans []sim.Plan, format string) error {
	nodes := 0
	for _, plan := range plans {
		nodes = max(nodes, plan.Nodes)
	}
	fullHeap := min(int64(nodes)*heapPerNode, memory()/3)

	// Tune the collector for the simulation, and restore its settings on return.
	defer debug.SetGCPercent(debug.SetGCPercent(gcPercent))
	collectFrom(fullHeap)
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(max(minMemoryLimit, memory()/4*3)))

	view := simView{Scenario: o.scenario, Seed: o.seed}
	p := a.Progress("simulating")
	defer p.End()

	failed := 0
	for i, plan := range plans {
		report, err := sim.Run(ctx, plan, o.seed, func(at time.Duration, running int) {
			collectFrom(fullHeap)
			// Without a terminal, each step prints a line, so report only about ten steps per run.
			if a.Live || at%max(time.Second, (plan.Length/10).Round(time.Second)) == 0 {
				p.Step("simulating%s: %s of %s, %s", runOf(i, plans), at, plan.Length, health.Count(running, "node"))
			}
		})
		if err != nil {
			return cli.PreferCause(ctx, err)
		}

		view.Runs = append(view.Runs, report)
		failed += report.Checks.Failed
	}
	p.End()

	if err := writeSim(a, format, view); err != nil {
		return err
	}
	if failed > 0 {
		return fmt.Errorf("%s failed", health.Count(failed, "check"))
	}
	return nil
}

// runOf returns the label of a run, or "" if there is only one.
func runOf(i int, plans []sim.Plan) string {
	if len(plans) == 1 {
		return ""
	}
	return fmt.Sprintf(" %s, %d of %d", plans[i].Label, i+1, len(plans))
}

// writeSim prints the reports as JSON, or as one table for each section that has rows.
func writeSim(a *cli.App, format string, view simView) error {
	if format == cli.AsJSON {
		return cli.WriteJSON(a.Out, view)
	}
	sections := simSections(view)
	if format == cli.AsTable {
		sections = narrow(sections, view.labeled())
	}
	for i, section := range sections {
		if section.rows == nil {
			continue
		}
		if i > 0 {
			if _, err := fmt.Fprintln(a.Out); err != nil {
				return err
			}
		}
		if err := cli.Table(a.Out, section.header, section.rows); err != nil {
			return err
		}
	}
	return nil
}

// labeled reports whether the runs have names.
func (v simView) labeled() bool {
	return slices.ContainsFunc(v.Runs, func(r *sim.Report) bool { return r.Label != "" })
}
