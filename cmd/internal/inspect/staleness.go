package inspect

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/health"
)

// NewStalenessCommand returns the staleness command.
func NewStalenessCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "staleness",
		Short: "Show heartbeat ages and the failure threshold",
		Long: `Shows the failure threshold (limit_ms in JSON), which is the heartbeat age at which this node starts
to suspect a peer. The threshold is computed from the mean and standard deviation of the peers'
heartbeat ages, excluding outliers.

The threshold never drops below a floor, which is the median heartbeat interval multiplied by a
tolerance factor. The node learns this factor ("stretch" in JSON) by observing healthy peers.

That threshold allows for the delay of gossip. When a peer reports its heartbeat age itself, a lower
direct threshold applies, so a stalled peer is usually detected well before the gossip threshold.

A table then shows the state of each server-mode peer, with these columns:

  AGE        age of the peer's latest heartbeat
  THRESHOLD  the threshold for this peer, which also allows for its own pace; for a late peer, the
             threshold that it exceeded
  INTERVAL   the peer's typical heartbeat interval
  TRUSTED    whether its heartbeat age is used to compute the threshold
  SUSPECT    whether this node suspects that the peer has failed
  FAILURES   number of calls that the peer did not answer
  WITNESSES  number of other members that also suspect the peer
  DIRECT     the peer's direct threshold

Below the table, a line for each dead peer says why it is dead.`,
		Example: "  g2g staleness\n  g2g staleness -o json | jq .limit_ms",
		Args:    cli.ExactArgs(0),
	}
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)
	api.OnFlag(a, c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		p, err := api.Fetch(c.Context(), a)
		if err != nil {
			return err
		}
		return writeStaleness(p.Staleness, a, f.Value)
	}
	return c
}

// writeStaleness prints the threshold and its inputs. In a table format, a table of the peers follows; JSON
// already includes them.
func writeStaleness(s api.StalenessView, a *cli.App, f string) error {
	if err := cli.WriteObject(a.Out, f, s, "", stalenessFields(s)); err != nil || !cli.IsTable(f) {
		return err
	}
	if len(s.Peers) == 0 {
		return nil
	}
	if _, err := fmt.Fprintln(a.Out); err != nil {
		return err
	}
	if err := ageListing.Write(a.Out, f, s.Peers); err != nil {
		return err
	}

	separator := "\n"
	for _, p := range cli.Matching(s.Peers, func(p api.AgeView) bool { return p.State == api.StateDead }) {
		verb := "was declared dead:"
		if p.Resumed {
			verb = "is"
		}
		if _, err := fmt.Fprintf(a.Out, "%s%s %s %s\n", separator, p.Name, verb, p.Explanation); err != nil {
			return err
		}
		separator = ""
	}
	return nil
}

func stalenessFields(s api.StalenessView) []cli.Field {
	limit := cli.Milliseconds(s.LimitMS)
	if s.LimitMS == 0 {
		limit = "none yet"
	}
	return []cli.Field{
		{Label: "threshold", Value: limit},
		{Label: "mean", Value: fmt.Sprintf("%s (standard deviation %s, from %s)",
			cli.Milliseconds(int64(s.MeanMS)), cli.Milliseconds(int64(s.SdMS)), health.Count(int(s.N), "heartbeat age"))},
		{Label: "floor", Value: fmt.Sprintf("%s (median heartbeat interval x %.2f%s)",
			cli.Milliseconds(s.FloorMS), s.Stretch, allowanceText(s.AllowanceMS))},
		{Label: "isolated", Value: cli.YesNo(s.Isolated)},
	}
}

var ageListing = cli.Listing[api.AgeView]{
	Columns: []cli.Column[api.AgeView]{
		{Title: "NAME", Cell: func(v api.AgeView) string { return v.Name }},
		{Title: "STATE", Cell: func(v api.AgeView) string { return api.Describe(api.PeerView{State: v.State, Reason: v.Reason}) }},
		{Title: "AGE", Cell: func(v api.AgeView) string { return cli.Milliseconds(v.AgeMS) }},
		{Title: "THRESHOLD", Cell: func(v api.AgeView) string { return thresholdText(v, v.PeerLimitMS) }},
		{Title: "INTERVAL", Spare: 2, Cell: intervalText},
		{Title: "TRUSTED", Spare: 4, Cell: func(v api.AgeView) string { return cli.YesNo(v.Trusted) }},
		{Title: "SUSPECT", Cell: func(v api.AgeView) string { return cli.YesNo(v.Suspect) }},
		{Title: "FAILURES", Spare: 3, Cell: func(v api.AgeView) string { return fmt.Sprint(v.Failures) }},
		{Title: "WITNESSES", Cell: func(v api.AgeView) string { return fmt.Sprint(v.Witnesses) }},
		{Title: "DIRECT", Spare: 1, Cell: func(v api.AgeView) string { return thresholdText(v, v.DirectLimitMS) }},
	},
	Name: func(v api.AgeView) string { return v.Name },
}

// intervalText formats a peer's heartbeat interval. It returns "" if that is not being measured.
func intervalText(peer api.AgeView) string {
	if peer.OwnMS == 0 {
		return ""
	}
	return cli.Milliseconds(peer.OwnMS)
}

// thresholdText formats one of a peer's thresholds. It returns "" if there is none, or if the peer's age is not compared
// with it.
func thresholdText(peer api.AgeView, ms int64) string {
	monitored := peer.State == api.StateAlive || peer.State == api.StateLate
	if ms == 0 || !monitored {
		return ""
	}
	return cli.Milliseconds(ms)
}

// allowanceText returns the clause about the time that is added to the floor, or "" if there is none.
func allowanceText(ms int64) string {
	if ms == 0 {
		return ""
	}
	return ", plus " + cli.Milliseconds(ms) + " because the network is idle or this node is quiet"
}
