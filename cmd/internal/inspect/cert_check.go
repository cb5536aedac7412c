package inspect

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/health"
)

func certCheckCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "check",
		Short: "Check for certificates that are about to expire",
		Long: `Checks whether this node's certificate is about to expire. If so, lists it and exits with status 7.

By default, the check fails when less than a quarter of the certificate's lifetime remains (6h for a
24h certificate). Nodes renew their certificates before that point, so a failure means that
automatic renewal is not working.

With --peers, the certificates of connected peers are also checked. A peer that has announced a
newer certificate passes, even if its open connections still use the old one.

If this node joined with a standing token (a reusable token from "g2g nominate --standing"), its
membership also expires. The command exits with status 7 during the last third of the membership
period. To renew the membership, give the node a newer token.`,
		Example: "  g2g cert check || echo the certificate was not renewed\n  g2g cert check --within 8h --peers -o json",
		Args:    cli.ExactArgs(0),
	}

	var within time.Duration
	cli.DurationFlag(c, &within, "within", 0, "minimum remaining validity (default: a quarter of the certificate lifetime)")
	peers := c.Flags().Bool("peers", false, "also check the certificates of connected peers")
	f := cli.Output(c)

	c.RunE = func(c *cobra.Command, _ []string) error {
		explicitZero := c.Flags().Changed("within") && within == 0
		if within < 0 || explicitZero {
			return cli.WrongUsage("--within must be greater than zero", "try --within 8h")
		}

		p, err := api.Fetch(c.Context(), a)
		if err != nil {
			return err
		}
		if p.Self.Certificate.NotAfter == nil {
			return &cli.Failure{
				Why:  errors.New("this node has no certificate because it has not joined a network"),
				Hint: "join a network with g2g join",
				Code: cli.ExitFailed,
			}
		}

		certs := api.CertsOf(p)
		if !*peers {
			certs = certs[:1] // the first certificate is this node's
		}
		due := append(api.DueOf(certs, p.Taken, within), p.Self.Status.DueMembership(p.Taken)...)
		return reportDue(a, due, f.Value, certs, p.Taken)
	}
	return c
}

// reportDue prints due, and returns an error unless it is empty. due lists those of certs that need renewal,
// followed by this node's membership if that needs renewal too.
func reportDue(a *cli.App, due []api.DueView, format string, certs []api.ChainView, now time.Time) error {
	if !cli.IsTable(format) || len(due) > 0 {
		if err := DueListing(now).Write(a.Out, format, due); err != nil {
			return err
		}
	}

	unknown := len(cli.Matching(certs, func(c api.ChainView) bool { return c.NotAfter == nil }))
	if len(due) == 0 {
		a.Note("checked %s, none expiring soon%s", health.Count(len(certs)-unknown, "certificate"), skippedText(unknown))
		return nil
	}

	dueCerts := len(due)
	if due[dueCerts-1].What == api.DueMembership {
		dueCerts--
	}

	var why, hints []string
	if dueCerts > 0 {
		why = append(why, fmt.Sprintf("expired or expiring certificates: %d of %d%s", dueCerts, len(certs)-unknown, skippedText(unknown)))
		hints = append(hints, "check the affected node's log and g2g events for the cause, "+
			"or run g2g cert rotate on it to renew now")
	}
	if dueCerts < len(due) {
		why = append(why, "this node's membership has expired or expires soon")
		hints = append(hints, health.RenewAdvice)
	}
	return &cli.Failure{Why: errors.New(strings.Join(why, "; ")), Hint: strings.Join(hints, "; "), Code: cli.ExitUnhealthy}
}

// skippedText returns a clause about n peers whose certificates are unknown, or "" if n is 0.
func skippedText(n int) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("; skipped %s whose certificate this node has not seen yet", health.Count(n, "peer"))
}

// DueListing returns the output of g2g cert check.
func DueListing(now time.Time) cli.Listing[api.DueView] {
	return cli.Listing[api.DueView]{
		Name: func(d api.DueView) string { return d.Name },
		Columns: []cli.Column[api.DueView]{
			{Title: "NAME", Cell: func(d api.DueView) string { return d.Name }},
			{Title: "SELF", Cell: func(d api.DueView) string { return cli.YesNo(d.Self) }},
			{Title: "EPOCH", Cell: func(d api.DueView) string { return fmt.Sprint(d.Epoch) }},
			{
				Title: "EXPIRES", Cell: func(d api.DueView) string { return cli.Until(d.NotAfter, now) },
				Brief: func(d api.DueView) string { return cli.Relative(d.NotAfter, now) },
			},
			{Title: "ID", Wide: true, Cell: func(d api.DueView) string { return cli.ShortID(d.ID) }},
			{Title: "TYPE", Cell: func(d api.DueView) string { return d.What }},
		},
	}
}
