package inspect

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/tui"
)

// NewEventsCommand returns the events command.
func NewEventsCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "events",
		Short: "Show or follow this node's event log",
		Long: `Shows the recent events recorded by this node, such as joins, peer state changes, refused
connections and certificate rotations.

With --follow, the command prints the recorded events and then streams new ones. It reconnects if
the node restarts, and exits with status 3 if the node is unavailable for a minute.`,
		Example: `  g2g events --since 10m
  g2g events --follow -o jsonl | jq -r 'select(.severity == "warning") | .detail'`,
		Args: cli.ExactArgs(0),
	}

	var since time.Duration
	cli.DurationFlag(c, &since, "since", 0, "show only events newer than this duration")
	follow := c.Flags().Bool("follow", false, "stream new events as they occur")
	f := cli.Output(c)
	api.OnFlag(a, c)

	c.RunE = func(c *cobra.Command, _ []string) error {
		if since < 0 {
			return cli.WrongUsage("--since must not be negative", "try --since 10m")
		}

		// With --follow, the flag --json means one object per line. An explicit -o json is an error.
		if *follow && f.Value == cli.AsJSON && c.Flags().Changed("json") {
			f.Value = cli.AsLines
		}
		if *follow && f.Value == cli.AsJSON {
			return cli.WrongUsage("-o json cannot be used with --follow", "use -o jsonl to stream one object per line")
		}

		if *follow {
			return followEvents(a, c, f.Value, since)
		}

		var events []api.EventView
		err := api.Call(c.Context(), a, func(node *api.Client) error {
			return node.Events(c.Context(), since, false, func(e api.EventView) error {
				events = append(events, e)
				return nil
			})
		})
		if err != nil {
			return err
		}
		return EventListing.Write(a.Out, f.Value, events)
	}
	return c
}

// followEvents prints each event as it arrives, so the columns cannot be aligned. It reconnects if the node
// restarts.
func followEvents(a *cli.App, c *cobra.Command, format string, since time.Duration) error {
	started := time.Now()
	var seen tui.SeenEvents
	listing := EventListing
	listing.NoHeader = true
	printEvent := func(e api.EventView) error {
		if e.Time != nil && seen.Duplicate(e.Seq, e.Time.UnixMilli()) {
			return nil // already printed before the connection broke
		}
		return listing.Write(a.Out, format, []api.EventView{e})
	}
	err := follow(c.Context(), a, func(node *api.Client) error {
		// Keep the start of the window fixed, so that a reconnection misses no events.
		age := since
		if age > 0 {
			age += time.Since(started)
		}
		return node.Events(c.Context(), age, true, printEvent)
	})
	return cli.MuteInterrupt(c, err)
}

// EventListing is the output of g2g events.
var EventListing = cli.Listing[api.EventView]{
	Name: func(e api.EventView) string { return e.Kind },
	Columns: []cli.Column[api.EventView]{
		{Title: "TIME", Brief: eventTime, Cell: func(e api.EventView) string { return cli.Moment(e.Time) }},
		{Title: "SEVERITY", Cell: func(e api.EventView) string { return e.Severity }},
		{Title: "KIND", Cell: func(e api.EventView) string { return e.Kind }},
		{Title: "PEER", Cell: func(e api.EventView) string { return cmp.Or(e.Name, cli.ShortID(e.Peer)) }},
		{Title: "DETAIL", Text: true, Cell: func(e api.EventView) string { return e.Detail }},
	},
}

// eventTime formats an event's time. It omits the date if the event is from the last 24 hours.
func eventTime(e api.EventView) string {
	if e.Time != nil && time.Since(*e.Time).Abs() < 24*time.Hour {
		return e.Time.Format("15:04:05Z07:00")
	}
	return cli.Moment(e.Time)
}

// reconnectTimeout is how long follow waits for a node to return. It covers an upgrade or a crash.
const reconnectTimeout = time.Minute

// follow runs call, and runs it again each time the node restarts. It fails if the node does not answer
// at first, or if it does not return within reconnectTimeout. With --on, the same goes for that member.
func follow(ctx context.Context, a *cli.App, call func(*api.Client) error) error {
	node, err := api.Open(ctx, a)
	if err != nil {
		return err
	}
	if err := node.Probe(ctx); err != nil {
		node.Close()
		return err
	}

	dir, member := node.Dir, node.On
	name := "the node in " + dir
	if member != nil {
		name = member.Name
	}

	for err == nil {
		err = call(node)
		node.Close()
		if ctx.Err() != nil || cli.CodeOf(err) != cli.ExitUnreachable {
			return err
		}
		a.Note("%s; waiting to reconnect", cli.Reason(err))
		if node, err = redial(ctx, dir, member, reconnectTimeout); err == nil {
			a.Note("reconnected to %s", name)
		}
	}
	return err
}

// redial connects to the node in dir or, through it, to a member. It retries for the given time while that is unreachable.
func redial(ctx context.Context, dir string, member *api.Member, within time.Duration) (*api.Client, error) {
	for end := time.Now().Add(within); ; {
		cli.Pause(ctx, cli.RetryInterval)
		node, err := member.Dial(ctx, dir)
		if err == nil {
			if err = node.Probe(ctx); err == nil {
				return node, nil
			}
			node.Close()
		}
		if cli.CodeOf(err) != cli.ExitUnreachable || !time.Now().Before(end) {
			return nil, err
		}
	}
}
