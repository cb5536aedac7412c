package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// Limits and timing of g2g bench detect.
const (
	maxBenchRounds = 100
	detectTimeout  = 60 * time.Second // a failure that takes longer counts as undetected
	beforeFault    = 5 * time.Second  // how long the network must stay converged before each fault
	pulseStopped   = 3 * time.Second  // how long the node is suspended in each pulsePeriod
	pulsePeriod    = 4 * time.Second
	pulseWarmup    = 12 * time.Second // when the measurement of ShownAlive starts
)

func benchDetectCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "detect",
		Short: "Measure how quickly node failures are detected",
		Long: `Starts a temporary network of g2g processes on the loopback interface, injects faults, and measures
how long the other nodes take to detect them. This command requires Linux.

Select faults with --faults:

  kill   kill one node with SIGKILL, then restart it
  stop   suspend one node with SIGSTOP until all others mark it dead
  half   kill half of the nodes simultaneously, then restart them
  stall  make one node stop publishing its data signature; the node still responds but produces
         no heartbeats
  pulse  suspend one node for 3 out of every 4 seconds
  hogs   run one busy loop per CPU while all nodes keep running

The report has one row per fault, with these measurements:

  FIRST  median time until the first node detects the failure
  ALL    median time until all surviving nodes have marked all failed nodes dead
  WORST  longest ALL time in any round
  BACK   longest time until all nodes mark a resumed or restarted node alive again
  ALIVE  percentage of time that the node is shown as alive, after the first 12 s (pulse only)
  FALSE  number of times that a healthy node was marked dead
  LATE   number of times that a healthy node was marked late
  LOAD   the machine's one-minute load average during the measurement

The benchmark stops its processes and removes their data directories when it finishes or when you
press Ctrl-C.`,
		Example: `  g2g bench detect --nodes 32
  g2g bench detect --faults kill,stop --rounds 10 -o json
  g2g bench detect --faults stop --rounds 1 --events /tmp/events.jsonl`,
		Args: cli.ExactArgs(0),
	}

	o := detectOptions{faults: faultNames()}
	c.Flags().IntVar(&o.nodes, "nodes", 32, fmt.Sprintf("number of nodes to run (3 to %d)", maxBenchNodes))
	c.Flags().IntVar(&o.rounds, "rounds", 5,
		fmt.Sprintf("number of rounds for each kill, stop and stall fault (1 to %d); the \"half\" fault runs half as many", maxBenchRounds))
	c.Flags().IntVar(&o.seconds, "seconds", 60,
		fmt.Sprintf("duration of the pulse and hogs faults in seconds (20 to %d)", maxBenchTime))
	c.Flags().StringSliceVar(&o.faults, "faults", o.faults, "comma-separated list of faults to inject, in order")
	c.Flags().StringVar(&o.events, "events", "", "write every peer state change to this file as JSON lines")
	cli.MustComplete(c, "faults", cobra.FixedCompletions(faultNames(), cobra.ShellCompDirectiveNoFileComp))
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)

	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := o.check(); err != nil {
			return err
		}

		rows, err := withFleet(c.Context(), a, o.nodes, o.run)
		if err != nil {
			return err
		}
		return detectListing.Write(a.Out, f.Value, rows)
	}
	return c
}

type detectOptions struct {
	nodes, rounds, seconds int
	faults                 []string
	events                 string
}

func (o detectOptions) check() error {
	if err := cmp.Or(cli.CheckRange("--nodes", o.nodes, 3, maxBenchNodes), cli.CheckRange("--rounds", o.rounds, 1, maxBenchRounds),
		cli.CheckRange("--seconds", o.seconds, 20, maxBenchTime)); err != nil {
		return err
	}
	for _, name := range o.faults {
		if !slices.Contains(faultNames(), name) {
			return cli.WrongUsage(
				fmt.Sprintf("invalid --faults %q: must be one of %s", name, strings.Join(faultNames(), ", ")), "")
		}
	}
	return nil
}

// A detectView is the result for one kind of fault. Times are measured from its injection.
type detectView struct {
	Fault      string   `json:"fault"`
	Nodes      int      `json:"nodes"`
	Rounds     int      `json:"rounds"`
	Victims    int      `json:"victims"` // of one round
	FirstMS    *int64   `json:"first_median_ms"`
	AllMS      *int64   `json:"all_median_ms"`
	AllWorstMS *int64   `json:"all_worst_ms"`
	BackMS     *int64   `json:"back_worst_ms"`
	Missed     int      `json:"missed"` // observer-victim pairs undetected after a minute
	ShownAlive *float64 `json:"shown_alive"`
	FalseDead  int      `json:"false_dead"`
	FalseLate  int      `json:"false_late"`
	Load       float64  `json:"load"`

	// The measurements of each round, in milliseconds: until the first detection, the last detection and recovery.
	firsts, alls, backs []int64
	loads               []float64
}

var detectListing = cli.Listing[detectView]{Columns: []cli.Column[detectView]{
	{Title: "FAULT", Cell: func(v detectView) string { return v.Fault }},
	{Title: "ROUNDS", Cell: func(v detectView) string { return fmt.Sprint(v.Rounds) }},
	{Title: "FIRST", Cell: func(v detectView) string { return secondsOf(v.FirstMS) }},
	{Title: "ALL", Cell: func(v detectView) string { return secondsOf(v.AllMS) }},
	{Title: "WORST", Cell: func(v detectView) string {
		if v.Missed > 0 {
			return fmt.Sprintf("%s, %d not detected", secondsOf(v.AllWorstMS), v.Missed)
		}
		return secondsOf(v.AllWorstMS)
	}},
	{Title: "BACK", Cell: func(v detectView) string { return secondsOf(v.BackMS) }},
	{Title: "ALIVE", Cell: func(v detectView) string {
		if v.ShownAlive == nil {
			return "-"
		}
		return fmt.Sprintf("%.1f %%", *v.ShownAlive*100)
	}},
	{Title: "FALSE", Cell: func(v detectView) string { return fmt.Sprint(v.FalseDead) }},
	{Title: "LATE", Cell: func(v detectView) string { return fmt.Sprint(v.FalseLate) }},
	{Title: "LOAD", Cell: func(v detectView) string { return fmt.Sprintf("%.1f", v.Load) }},
}}

// secondsOf formats milliseconds as seconds, or returns "-" for nil.
func secondsOf(ms *int64) string {
	if ms == nil {
		return "-"
	}
	return fmt.Sprintf("%.2f s", float64(*ms)/1000)
}

// sum computes the statistics over all rounds.
func (v *detectView) sum() {
	v.FirstMS, v.AllMS = lowerMedian(v.firsts), lowerMedian(v.alls)
	if len(v.alls) > 0 {
		v.AllWorstMS = new(slices.Max(v.alls))
	}
	if len(v.backs) > 0 {
		v.BackMS = new(slices.Max(v.backs))
	}
	for _, load := range v.loads {
		v.Load += load / float64(len(v.loads))
	}
}

// lowerMedian returns the median of values, or nil if there are none. Of two middle values, it picks the lower.
func lowerMedian(values []int64) *int64 {
	if len(values) == 0 {
		return nil
	}
	return new(slices.Sorted(slices.Values(values))[(len(values)-1)/2])
}

// run runs the benchmark on a fleet whose nodes have not started yet.
func (o detectOptions) run(ctx context.Context, b *fleet, p *cli.Progress) (rows []detectView, err error) {
	t := newTrial(b, o.nodes)
	defer t.end()
	if o.events != "" {
		defer func() { err = errors.Join(err, t.write(o.events)) }()
	}
	t.assignApps(o)
	appsCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	go t.runApps(appsCtx)
	p.Step("starting %d nodes", o.nodes)
	if _, err := t.launch(ctx, t.nextNodes(o.nodes)); err != nil {
		return nil, cli.PreferCause(ctx, err)
	}
	for _, name := range o.faults {
		row := detectView{Fault: name, Nodes: o.nodes}
		if err := t.inject(ctx, o, p, &row); err != nil {
			return nil, cli.PreferCause(ctx, err)
		}
		row.sum()
		rows = append(rows, row)
	}
	return rows, nil
}
