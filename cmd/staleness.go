package cmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
)

func (a *app) stalenessCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "staleness",
		Short: "Show the limit of ages and what it stands on",
		Long: `Shows the limit: the age from which a peer without progress is late. It comes from the mean and deviation of the
trusted ages, and is never below the floor, the stretch times the median pace. Each server-mode peer follows with its
age, its own pace, whether its age is trusted, and what is held against it.`,
		Example: "  g2g staleness\n  g2g staleness -o json | jq .limit_ms",
		Args:    cli.ExactArgs(0),
	}
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)
	c.RunE = func(c *cobra.Command, _ []string) error {
		p, err := a.picture(c.Context())
		if err != nil {
			return err
		}
		return writeStaleness(p.Staleness, a, f.Value)
	}
	return c
}

func writeStaleness(s api.StalenessView, a *app, f string) error {
	if err := cli.WriteObject(a.Out, f, s, "", stalenessFields(s)); err != nil || f != cli.AsTable {
		return err
	}
	if len(s.Peers) == 0 {
		return nil
	}
	if _, err := fmt.Fprintln(a.Out); err != nil {
		return err
	}
	return ageListing.Write(a.Out, f, s.Peers)
}

func stalenessFields(s api.StalenessView) []cli.Field {
	limit := cli.Milliseconds(s.LimitMS)
	if s.LimitMS == 0 {
		limit = "none yet"
	}
	return []cli.Field{
		{Label: "limit", Value: limit},
		{Label: "mean", Value: fmt.Sprintf("%s, deviation %s, of %s",
			cli.Milliseconds(int64(s.MeanMS)), cli.Milliseconds(int64(s.SdMS)), cli.Count(int(s.N), "trusted age"))},
		{Label: "floor", Value: fmt.Sprintf("%s: the median pace stretched by %.2f", cli.Milliseconds(s.FloorMS), s.Stretch)},
		{Label: "isolated", Value: cli.YesNo(s.Isolated)},
	}
}

var ageListing = cli.Listing[api.AgeView]{
	Columns: []cli.Column[api.AgeView]{
		{Title: "NAME", Cell: func(v api.AgeView) string { return v.Name }},
		{Title: "STATE", Cell: ageState},
		{Title: "AGE", Cell: func(v api.AgeView) string { return cli.Milliseconds(v.AgeMS) }},
		{Title: "PACE", Cell: func(v api.AgeView) string { return cli.Milliseconds(v.OwnMS) }},
		{Title: "TRUSTED", Cell: func(v api.AgeView) string { return cli.YesNo(v.Trusted) }},
		{Title: "SUSPECT", Cell: func(v api.AgeView) string { return cli.YesNo(v.Suspect) }},
		{Title: "FAILURES", Cell: func(v api.AgeView) string { return fmt.Sprint(v.Failures) }},
		{Title: "WITNESSES", Cell: func(v api.AgeView) string { return fmt.Sprint(v.Witnesses) }},
	},
	Name: func(v api.AgeView) string { return v.Name },
}

func ageState(v api.AgeView) string {
	if v.Reason == "" {
		return v.State
	}
	return v.State + " (" + v.Reason + ")"
}
