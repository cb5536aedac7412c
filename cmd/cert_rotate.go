package cmd

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
)

func (a *app) certRotateCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "rotate",
		Short: "Renew this node's leaf now",
		Long: `Gives the node in the folder a new leaf with a new key, as it does by itself before the leaf ends.
Use it when a leaf's key may have leaked.

No call is lost. Open connections keep the old leaf until they are renewed, one after the other; both leaves are
accepted until then.

With --revoke the older leaves are refused everywhere, on open connections too. The node first makes new connections
to the peers it talks to. Calls under way on the older ones may be cut.`,
		Example: "  g2g cert rotate\n  g2g cert rotate --revoke -o json",
		Args:    cli.ExactArgs(0),
	}
	revoke := c.Flags().Bool("revoke", false, "from now on the older leaves are refused everywhere")
	f := cli.Output(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		var made api.RotatedView
		err := a.ask(c.Context(), func(node *api.Client) (err error) {
			progress := a.Progress("rotating")
			defer progress.End()
			made, err = node.Rotate(c.Context(), *revoke)
			return err
		})
		if err != nil {
			return err
		}
		a.Note("rotated to epoch %d, valid until %s; %s", made.Epoch, cli.Moment(made.NotAfter), shownTo(made))
		return cli.WriteObject(a.Out, f.Value, made, fmt.Sprint(made.Epoch), rotatedFields(made, time.Now()))
	}
	return c
}

// shownTo says who has met the new leaf.
func shownTo(r api.RotatedView) string {
	if !r.Revoked {
		return "peers meet it as their connections are renewed"
	}
	return fmt.Sprintf("it was shown to %s before the older ones were revoked", cli.Count(int(r.Shown), "peer"))
}

func rotatedFields(r api.RotatedView, now time.Time) []cli.Field {
	fields := []cli.Field{
		{Label: "epoch", Value: fmt.Sprint(r.Epoch)},
		{Label: "valid from", Value: cli.Moment(r.NotBefore)},
		{Label: "valid until", Value: cli.Until(r.NotAfter, now)},
		{Label: "fingerprint", Value: r.Fingerprint},
		{Label: "revoked", Value: cli.YesNo(r.Revoked)},
	}
	if r.Revoked {
		fields = append(fields, cli.Field{Label: "lowest epoch", Value: fmt.Sprint(r.MinEpoch)},
			cli.Field{Label: "peers shown", Value: fmt.Sprint(r.Shown)})
	}
	return fields
}
