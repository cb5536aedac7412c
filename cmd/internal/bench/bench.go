// Package bench implements g2g bench, which runs a local network of g2g processes to measure
// resource usage and failure detection times. It creates its own nodes, and never touches the
// user's.
package bench

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/cli"
)

const (
	// maxBenchNodes is less than the size of a view, because each node must list all others.
	maxBenchNodes = 200
	// maxBenchTime is the longest measurement, in seconds.
	maxBenchTime = 3600
)

// NewCommand returns the bench command.
func NewCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "bench",
		Short: "Measure the traffic, CPU and memory usage of a node",
		Long: `Starts a temporary network of g2g processes on the loopback interface and measures the resources
that each node uses. This command requires Linux.

All nodes join the network in advance and then start together. The report shows how long it takes
until every node lists all others as alive, and then the average usage per node:

  sent      bytes sent per second, including link-level headers; a node receives the same amount
  CPU       milliseconds of user and system CPU time per second
  wake-ups  voluntary context switches per second
  memory    proportional set size (PSS): private pages plus the node's portion of shared pages
            (an estimate, unless you run the command as root)

The remaining rows break down traffic, wake-ups, RPCs and startup cost, using the nodes' internal
counters. "messages" is the payload of calls, "framing" the overhead of gRPC, HTTP/2 and TLS plus
streamed heartbeats, and "link" the packet headers and acknowledgments. "threads" counts the
wake-ups that the Go runtime and gRPC cause. The nodes get no requests during the measurement.

Traffic is read from the loopback interface, so it includes that of other programs. To exclude it,
run the benchmark in its own network namespace, as in the last example.

The benchmark stops its processes and removes their data directories when it finishes or when you
press Ctrl-C.`,
		Example: `  g2g bench --nodes 32
  g2g bench --nodes 8 --seconds 10 -o json | jq .cpu_ms_s
  sudo unshare --net sh -c 'ip link set lo up && g2g bench --nodes 64'`,
		Args: cli.ExactArgs(0),
	}
	var o benchOptions
	c.Flags().IntVar(&o.nodes, "nodes", 16, fmt.Sprintf("number of nodes to run (2 to %d)", maxBenchNodes))
	c.Flags().IntVar(&o.seconds, "seconds", 60, fmt.Sprintf("length of the measurement in seconds (1 to %d)", maxBenchTime))
	cli.DurationFlag(c, &o.settle, "settle", 5*time.Second, "time to wait between convergence and the measurement")
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)
	c.AddCommand(benchDetectCommand(a))
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := o.check(); err != nil {
			return err
		}
		result, err := withFleet(c.Context(), a, o.nodes, o.run)
		if err != nil {
			return err
		}
		return cli.WriteObject(a.Out, f.Value, result, "", Fields(result))
	}
	return c
}

type benchOptions struct {
	nodes, seconds int
	settle         time.Duration
}

func (o benchOptions) check() error {
	return cmp.Or(cli.CheckRange("--nodes", o.nodes, 2, maxBenchNodes), cli.CheckRange("--seconds", o.seconds, 1, maxBenchTime),
		cli.CheckRange("--settle", o.settle, 0, maxBenchTime*time.Second))
}

// View is the result of g2g bench. Costs are means per node.
type View struct {
	Version      string  `json:"version"`
	Nodes        int     `json:"nodes"`
	CompleteMS   int64   `json:"complete_ms"`        // from the first start until all nodes list all others
	HalfMS       int64   `json:"complete_median_ms"` // until half of them do
	SettleS      float64 `json:"settle_s"`
	WindowS      float64 `json:"window_s"`
	SentBytesS   float64 `json:"sent_bytes_s"`
	SentPacketsS float64 `json:"sent_packets_s"`
	CPUMSS       float64 `json:"cpu_ms_s"`
	WakeupsS     float64 `json:"wakeups_s"`
	PSSKiB       int64   `json:"pss_kib"`
	PSSMaxKiB    int64   `json:"pss_max_kib"` // of the largest node
	// The nodes' own counters, by counterKey. Start holds the totals per node until convergence,
	// and Account the rates per second.
	StartCPUMS float64            `json:"start_cpu_ms"`
	Start      map[string]float64 `json:"start"`
	Account    map[string]float64 `json:"account"`
	Share      shareView          `json:"share"`
}

// Fields returns the table rows for a result.
func Fields(b View) []cli.Field {
	fields := []cli.Field{
		{Label: "version", Value: b.Version},
		{Label: "nodes", Value: fmt.Sprint(b.Nodes)},
		{Label: "converged", Value: fmt.Sprintf("after %.2f s, half of the nodes after %.2f s",
			float64(b.CompleteMS)/1000, float64(b.HalfMS)/1000)},
		{Label: "measured for", Value: fmt.Sprintf("%.1f s, starting %.1f s after convergence", b.WindowS, b.SettleS)},
		{Label: "sent", Value: fmt.Sprintf("%.2f KB/s, %.1f packets/s per node", b.SentBytesS/1000, b.SentPacketsS)},
		{Label: "CPU", Value: fmt.Sprintf("%.2f ms/s per node", b.CPUMSS)},
		{Label: "wake-ups", Value: fmt.Sprintf("%.0f/s per node", b.WakeupsS)},
		{Label: "memory", Value: fmt.Sprintf("%.1f MB per node, maximum %.1f MB",
			float64(b.PSSKiB)*1024/1e6, float64(b.PSSMaxKiB)*1024/1e6)},
	}
	return slices.Concat(fields, accountFields(b), startFields(b))
}

// run runs the benchmark on a fleet whose nodes have not started yet.
func (o benchOptions) run(ctx context.Context, b *fleet, p *cli.Progress) (view View, err error) {
	view = View{Version: cli.BuildVersion().Version, Nodes: o.nodes}
	p.Step("starting %d nodes", o.nodes)
	if view.HalfMS, view.CompleteMS, err = b.startAll(ctx); err != nil {
		return View{}, cli.PreferCause(ctx, err)
	}
	started, err := b.counters()
	if err != nil {
		return View{}, err
	}
	view.StartCPUMS = started.processor.Seconds() * 1000 / float64(o.nodes)
	counts, err := b.tally(ctx)
	if err != nil {
		return View{}, cli.PreferCause(ctx, err)
	}
	view.Start = counts.since(tally{}, float64(o.nodes))
	p.Step("waiting %s for the network to settle", o.settle)
	if err := b.sleep(ctx, o.settle); err != nil {
		return View{}, cli.PreferCause(ctx, err)
	}
	p.Step("measuring for %d s", o.seconds)
	return b.measure(ctx, o, view)
}

// measure measures the nodes for o.seconds and returns view with the results. It reads the system's counters at
// both ends of that window. It reads the nodes' own counters outside the window, because answering costs the nodes
// resources.
func (b *fleet) measure(ctx context.Context, o benchOptions, view View) (View, error) {
	firstTally, err := b.tally(ctx)
	if err != nil {
		return View{}, cli.PreferCause(ctx, err)
	}
	before, err := b.counters()
	if err != nil {
		return View{}, err
	}

	if err := b.sleep(ctx, time.Duration(o.seconds)*time.Second); err != nil {
		return View{}, cli.PreferCause(ctx, err)
	}
	after, err := b.counters()
	if err != nil {
		return View{}, err
	}

	window := after.at.Sub(before.at).Seconds()
	// rate converts a total to an amount per second and node.
	rate := func(amount float64) float64 { return amount / window / float64(o.nodes) }

	view.SettleS = o.settle.Seconds()
	view.WindowS = window
	view.SentBytesS = rate(float64(after.bytes - before.bytes))
	view.SentPacketsS = rate(float64(after.packets - before.packets))
	view.CPUMSS = rate((after.processor - before.processor).Seconds() * 1000)
	view.WakeupsS = rate(float64(after.wakeups - before.wakeups))
	if view.PSSKiB, view.PSSMaxKiB, err = b.memory(); err != nil {
		return View{}, err
	}

	lastTally, err := b.tally(ctx)
	if err != nil {
		return View{}, cli.PreferCause(ctx, err)
	}
	view.Account = lastTally.since(firstTally, lastTally.at.Sub(firstTally.at).Seconds()*float64(o.nodes))
	view.Share = view.share()
	return view, nil
}

// A reading holds the system's counters for all nodes at one moment.
type reading struct {
	at             time.Time
	bytes, packets uint64 // one way on loopback
	processor      time.Duration
	wakeups        uint64
}
