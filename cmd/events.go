package cmd

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/tui"
)

func (a *app) eventsCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "events",
		Short: "Show what happened",
		Long: `Shows the events that the node in the folder has kept: joins, peers that changed state, refusals, certificates.
--follow prints these and then those to come. It goes on when the node restarts, and ends with 3 when it stays away for
a minute.`,
		Example: `  g2g events --since 10m
  g2g events --follow -o jsonl | jq -r 'select(.severity == "warning") | .detail'`,
		Args: cli.ExactArgs(0),
	}
	var since time.Duration
	cli.DurationFlag(c, &since, "since", 0, "only those younger than this")
	follow := c.Flags().Bool("follow", false, "go on with those to come")
	f := cli.Output(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		if since < 0 {
			return cli.WrongUsage("--since is negative", "try --since 10m")
		}
		if *follow && f.Value == cli.AsJSON {
			return cli.WrongUsage("-o json cannot follow: an array has an end", "one object a line: -o jsonl")
		}
		if *follow {
			return a.followEvents(c, f.Value, since)
		}
		var events []api.EventView
		err := a.ask(c.Context(), func(node *api.Client) error {
			return node.Events(c.Context(), since, false, func(e api.EventView) error {
				events = append(events, e)
				return nil
			})
		})
		if err != nil {
			return err
		}
		return eventListing.Write(a.Out, f.Value, events)
	}
	return c
}

// followEvents prints each event as it comes: columns cannot be measured beforehand, so they are fixed.
func (a *app) followEvents(c *cobra.Command, f string, since time.Duration) error {
	started := time.Now()
	var told tui.Told
	see := func(e api.EventView) error {
		if e.Time != nil && told.Again(e.Seq, e.Time.UnixMilli()) {
			return nil // from before the connection broke
		}
		if f == cli.AsTable {
			return cli.Table(a.Out, nil, eventListing.Cells([]api.EventView{e}))
		}
		return eventListing.Write(a.Out, f, []api.EventView{e})
	}
	err := a.follow(c.Context(), func(node *api.Client) error {
		age := since
		if age > 0 {
			age += time.Since(started)
		}
		return node.Events(c.Context(), age, true, see)
	})
	return muteInterrupt(c, err)
}

var eventListing = cli.Listing[api.EventView]{
	Name: func(e api.EventView) string { return e.Kind },
	Columns: []cli.Column[api.EventView]{
		{Title: "TIME", Cell: func(e api.EventView) string { return cli.Moment(e.Time) }},
		{Title: "SEVERITY", Cell: func(e api.EventView) string { return e.Severity }},
		{Title: "KIND", Cell: func(e api.EventView) string { return e.Kind }},
		{Title: "PEER", Cell: eventPeer},
		{Title: "DETAIL", Cell: func(e api.EventView) string { return e.Detail }},
	},
}

func eventPeer(e api.EventView) string {
	if e.Name != "" {
		return e.Name
	}
	return cli.ShortID(e.Peer)
}
