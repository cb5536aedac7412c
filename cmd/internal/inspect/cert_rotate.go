package inspect

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/health"
)

func certRotateCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "rotate",
		Short: "Rotate this node's certificate immediately",
		Long: `Replaces this node's TLS certificate and its private key. Nodes do this automatically before their
certificates expire.

By default, rotation does not interrupt any calls. Open connections are replaced one at a time,
and peers continue to accept the old certificate.

If a certificate's private key may have leaked, you must use --revoke. All members then reject this
node's older certificates, even on connections that are already open. The node reconnects to its
peers before it revokes the old certificates, but calls in flight on the old connections may fail.
If no peer responds, the revocation is recorded, but the command exits with status 3.

If the node's permanent identity key has leaked, rotating the certificate is not enough. Remove the
node from the network with "g2g evict".`,
		Example: "  g2g cert rotate\n  g2g cert rotate --revoke -o json",
		Args:    cli.ExactArgs(0),
	}

	revoke := c.Flags().Bool("revoke", false, "revoke this node's older certificates on all members (use after a key leak)")
	f := cli.Output(c)

	c.RunE = func(c *cobra.Command, _ []string) error {
		var rotated api.RotatedView
		var noPeerReached bool
		err := api.Call(c.Context(), a, func(node *api.Client) (err error) {
			progress := a.Progress("rotating the certificate")
			defer progress.End()

			rotated, err = node.Rotate(c.Context(), *revoke)
			if err == nil && rotated.Revoked && rotated.Shown == 0 {
				// No peer saw the new certificate, which is a failure only if the node has peers.
				noPeerReached, err = hasPeers(c.Context(), node)
			}
			return err
		})
		if err != nil {
			return err
		}

		a.Note("rotated to epoch %d, valid until %s; %s", rotated.Epoch, cli.Moment(rotated.NotAfter), rotationSummary(rotated))
		err = cli.WriteObject(a.Out, f.Value, rotated, fmt.Sprint(rotated.Epoch), RotatedFields(rotated, time.Now()))
		if err != nil || !noPeerReached {
			return err
		}

		return &cli.Failure{
			Why:  errors.New("no peer responded, so members may still accept the older certificates"),
			Hint: "keep the node running; it sends the revocation as soon as it reaches a peer", Code: cli.ExitUnreachable,
		}
	}
	return c
}

// hasPeers reports whether the node knows of server-mode members that may be running.
func hasPeers(ctx context.Context, node *api.Client) (bool, error) {
	p, err := node.Snapshot(ctx)
	live := api.InState(p.Peers, api.StateAlive) + api.InState(p.Peers, api.StateLate)
	return live > 0 || p.Self.Status.Isolated || p.Self.Status.Evicted != "", err
}

// rotationSummary describes which peers have seen the new certificate.
func rotationSummary(r api.RotatedView) string {
	if !r.Revoked {
		return "peers will see the new certificate as connections are replaced"
	}
	return fmt.Sprintf("presented the new certificate to %s, then revoked the older certificates",
		health.Count(int(r.Shown), "peer"))
}

// RotatedFields returns the table of g2g cert rotate.
func RotatedFields(r api.RotatedView, now time.Time) []cli.Field {
	fields := []cli.Field{
		{Label: "epoch", Value: fmt.Sprint(r.Epoch)},
		{Label: "valid from", Value: cli.Moment(r.NotBefore)},
		{Label: "valid until", Value: cli.Until(r.NotAfter, now)},
		{Label: "fingerprint", Value: r.Fingerprint},
		{Label: "older revoked", Value: cli.YesNo(r.Revoked)},
	}
	if r.Revoked {
		fields = append(fields, cli.Field{Label: "minimum epoch", Value: fmt.Sprint(r.MinEpoch)},
			cli.Field{Label: "peers updated", Value: fmt.Sprint(r.Shown)})
	}
	return fields
}
