package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// Bounds of g2g bench detect.
const (
	maxBenchRounds = 100
	foundWithin    = 60 * time.Second // later, what died counts as not found
	beforeFault    = 5 * time.Second  // everybody is listed by everybody for so long
	pulseStopped   = 3 * time.Second  // of pulsePeriod
	pulsePeriod    = 4 * time.Second
	pulseFound     = 12 * time.Second // from there on it is measured whether it is shown as well
)

func benchDetectCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "detect",
		Short: "Measure how soon processes that die or stop are found out",
		Long: `Runs a network of processes of this program on loopback, in temporary folders, harms some and follows the events of all:

  kill   one is killed (SIGKILL), and started again
  stop   one is stopped (SIGSTOP) until all others hold it dead
  half   half of all are killed at once, and started again
  stall  the application of one stops publishing its signature, while the node answers
  pulse  one is stopped for 3 s of every 4 s
  hogs   as many busy loops as processors; no node is harmed

first   until one node has found it out; the median of the rounds
all     until all have: the median of the rounds, and the worst
back    until all list it as alive again, once it goes on or is ready again: the worst
alive   share of the time, after 12 s, in which a node shows it as alive (pulse)
false   how often a node that was not harmed was held dead
late    how often such a node was shown as late
load    of the machine in the middle of the measurement (one minute's average)

In half a node is found once all survivors hold all victims dead. Nothing is left behind, also after Ctrl-C. It needs Linux.`,
		Example: `  g2g bench detect --nodes 32
  g2g bench detect --faults kill,stop --rounds 10 -o json
  g2g bench detect --faults stop --rounds 1 --events /tmp/events.jsonl`,
		Args: cli.ExactArgs(0),
	}
	o := detectOptions{faults: faultNames()}
	c.Flags().IntVar(&o.nodes, "nodes", 32, fmt.Sprintf("how many nodes, 3 to %d", maxBenchNodes))
	c.Flags().IntVar(&o.rounds, "rounds", 5, fmt.Sprintf("how often kill, stop and stall are done, half as often half; 1 to %d", maxBenchRounds))
	c.Flags().IntVar(&o.seconds, "seconds", 60, fmt.Sprintf("how long pulse and hogs go on, 20 to %d", maxBenchTime))
	c.Flags().StringSliceVar(&o.faults, "faults", o.faults, "which of them, in this order")
	c.Flags().StringVar(&o.events, "events", "", "also write what each node said of its peers to a file, as JSON lines")
	cli.MustComplete(c, "faults", cobra.FixedCompletions(faultNames(), cobra.ShellCompDirectiveNoFileComp))
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := o.check(); err != nil {
			return err
		}
		rows, err := benchDetect(c.Context(), a, o)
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
	switch {
	case o.nodes < 3 || o.nodes > maxBenchNodes:
		return cli.WrongUsage(fmt.Sprintf("--nodes %d is not 3 to %d", o.nodes, maxBenchNodes), "")
	case o.rounds < 1 || o.rounds > maxBenchRounds:
		return cli.WrongUsage(fmt.Sprintf("--rounds %d is not 1 to %d", o.rounds, maxBenchRounds), "")
	case o.seconds < 20 || o.seconds > maxBenchTime:
		return cli.WrongUsage(fmt.Sprintf("--seconds %d is not 20 to %d", o.seconds, maxBenchTime), "")
	}
	for _, name := range o.faults {
		if !slices.Contains(faultNames(), name) {
			return cli.WrongUsage(fmt.Sprintf("--faults %q is none of %s", name, strings.Join(faultNames(), ", ")), "")
		}
	}
	return nil
}

// A detectView is what became of one kind of harm. Times are from the harm on.
type detectView struct {
	Fault      string   `json:"fault"`
	Nodes      int      `json:"nodes"`
	Rounds     int      `json:"rounds"`
	Victims    int      `json:"victims"` // of one round
	FirstMS    *int64   `json:"first_median_ms"`
	AllMS      *int64   `json:"all_median_ms"`
	AllWorstMS *int64   `json:"all_worst_ms"`
	BackMS     *int64   `json:"back_worst_ms"`
	Missed     int      `json:"missed"` // victims that somebody had not found within a minute, one for each
	ShownAlive *float64 `json:"shown_alive"`
	FalseDead  int      `json:"false_dead"`
	FalseLate  int      `json:"false_late"`
	Load       float64  `json:"load"`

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
			return fmt.Sprintf("%s, %d not found", secondsOf(v.AllWorstMS), v.Missed)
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

func secondsOf(ms *int64) string {
	if ms == nil {
		return "-"
	}
	return fmt.Sprintf("%.2f s", float64(*ms)/1000)
}

// sum makes the figures of all rounds.
func (v *detectView) sum() {
	v.FirstMS, v.AllMS = middle(v.firsts), middle(v.alls)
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

func middle(values []int64) *int64 {
	if len(values) == 0 {
		return nil
	}
	return new(slices.Sorted(slices.Values(values))[(len(values)-1)/2])
}

// benchDetect measures, and takes away all that it made.
func benchDetect(ctx context.Context, a *cli.App, o detectOptions) (rows []detectView, err error) {
	if err := benchable(); err != nil {
		return nil, err
	}
	b := &fleet{a: a}
	if b.dir, err = os.MkdirTemp("", "g2g-bench-"); err != nil {
		return nil, fmt.Errorf("make the folders: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(b.dir)) }()
	defer b.stop()
	p := a.Progress("founding")
	defer p.End()
	if err := b.found(ctx, o.nodes, p); err != nil {
		return nil, cli.PreferCause(ctx, err)
	}
	t := newTrial(b, o.nodes)
	defer t.end()
	if o.events != "" {
		defer func() { err = errors.Join(err, t.write(o.events)) }()
	}
	t.needApps(o)
	inner, cancel := context.WithCancel(ctx)
	defer cancel()
	go t.runApps(inner)
	p.Step("serving %d nodes", o.nodes)
	if err := t.start(ctx); err != nil {
		return nil, cli.PreferCause(ctx, err)
	}
	for _, name := range o.faults {
		row := detectView{Fault: name, Nodes: o.nodes}
		if err := t.harm(ctx, o, p, &row); err != nil {
			return nil, cli.PreferCause(ctx, err)
		}
		row.sum()
		rows = append(rows, row)
	}
	return rows, nil
}
