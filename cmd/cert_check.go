package cmd

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
)

func (a *app) certCheckCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "check",
		Short: "Tell by exit code whether a leaf ends soon",
		Long: `Ends with 7, and prints the leaf, if that of the node in the folder ends within --within. With --peers it looks at the
leaves of connected peers too.

A node renews its leaf in time. One with less than a quarter of its life left, 6h of 24h, was not renewed: that is the
default of --within. A peer that has told of a newer leaf is fine, whatever its open connections show.

A membership by a standing token ends too. In its last third this command ends with 7: give the node a newer token.`,
		Example: "  g2g cert check || echo the leaf was not renewed\n  g2g cert check --within 8h --peers -o json",
		Args:    cli.ExactArgs(0),
	}
	var within time.Duration
	cli.DurationFlag(c, &within, "within", 0, "how long a leaf must still be valid (default a quarter of its life)")
	peers := c.Flags().Bool("peers", false, "also the leaves of the peers")
	f := cli.Output(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		if within < 0 || c.Flags().Changed("within") && within == 0 {
			return cli.WrongUsage("--within is not above zero", "try --within 8h")
		}
		p, err := a.picture(c.Context())
		if err != nil {
			return err
		}
		if p.Self.Leaf.NotAfter == nil {
			return &cli.Failure{Why: errors.New("this node has no network, so it has no leaf"), Hint: "join one: g2g join", Code: cli.ExitFailed}
		}
		certs := api.CertsOf(p)
		if !*peers {
			certs = certs[:1]
		}
		return a.tellDue(append(api.DueOf(certs, p.Taken, within), p.Self.Status.DueMembership(p.Taken)...), f.Value, certs, p.Taken)
	}
	return c
}

func (a *app) tellDue(due []api.DueView, f string, certs []api.ChainView, now time.Time) error {
	if f != cli.AsTable || len(due) > 0 {
		if err := dueListing(now).Write(a.Out, f, due); err != nil {
			return err
		}
	}
	unknown := 0
	for _, c := range certs {
		if c.NotAfter == nil {
			unknown++
		}
	}
	if len(due) == 0 {
		a.Note("%s looked at, none ends soon%s", leaves(len(certs)-unknown), unseen(unknown))
		return nil
	}
	n := len(due)
	if due[n-1].What == api.DueMembership {
		n--
	}
	var why, hints []string
	if n > 0 {
		why = append(why, fmt.Sprintf("%s of %d end soon or have ended%s", leaves(n), len(certs)-unknown, unseen(unknown)))
		hints = append(hints, "why it was not renewed: the log of its node, and g2g events there; to renew it now: g2g cert rotate")
	}
	if n < len(due) {
		why = append(why, "the membership ends soon or has ended")
		hints = append(hints, api.RenewMembership)
	}
	return &cli.Failure{Why: errors.New(strings.Join(why, "; ")), Hint: strings.Join(hints, "; "), Code: cli.ExitUnhealthy}
}

func leaves(n int) string {
	if n == 1 {
		return "1 leaf"
	}
	return fmt.Sprintf("%d leaves", n)
}

func unseen(n int) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("; %s not looked at, whose leaf no connection has shown yet", cli.Count(n, "peer"))
}

func dueListing(now time.Time) cli.Listing[api.DueView] {
	return cli.Listing[api.DueView]{
		Name: func(d api.DueView) string { return d.Name },
		Columns: []cli.Column[api.DueView]{
			{Title: "NAME", Cell: func(d api.DueView) string { return d.Name }},
			{Title: "SELF", Cell: func(d api.DueView) string { return cli.YesNo(d.Self) }},
			{Title: "EPOCH", Cell: func(d api.DueView) string { return fmt.Sprint(d.Epoch) }},
			{Title: "UNTIL", Cell: func(d api.DueView) string { return cli.Until(d.NotAfter, now) }},
			{Title: "ID", Cell: func(d api.DueView) string { return cli.ShortID(d.ID) }},
			{Title: "WHAT", Cell: func(d api.DueView) string { return d.What }},
		},
	}
}
