package inspect

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/health"
)

// NewCertCommand returns the cert command.
func NewCertCommand(a *cli.App) *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "cert",
		Short: "Inspect and rotate TLS certificates",
		Long: `Inspects and rotates the TLS certificates that members use to authenticate each other. Each node
generates its own short-lived certificate and renews it automatically. The node endorses the
certificate with its identity key, the permanent key that identifies the node. Settings and JSON
output refer to this certificate as the "leaf".

Without a command, lists the certificates.`,
	}, certListCommand(a), certShowCommand(a), certRotateCommand(a), certCheckCommand(a))
}

func certListCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "list",
		Short: "List the certificates of this node and its peers",
		Long: `Lists this node's certificate and the certificate that each connected peer presented. For peers
that are not connected, only the epoch is shown. The epoch is a sequence number that increases
with each certificate rotation.`,
		Example: "  g2g cert list",
		Args:    cli.ExactArgs(0),
	}
	f := cli.Output(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		p, err := api.Fetch(c.Context(), a)
		if err != nil {
			return err
		}
		certs := cli.Map(api.CertsOf(p), func(cert api.ChainView) api.CertView { return cert.CertView })
		return certListing(p.Taken).Write(a.Out, f.Value, certs)
	}
	return c
}

func certListing(now time.Time) cli.Listing[api.CertView] {
	return cli.Listing[api.CertView]{
		Name: func(c api.CertView) string { return c.Name },
		Columns: []cli.Column[api.CertView]{
			{Title: "NAME", Cell: func(c api.CertView) string { return c.Name }},
			{Title: "SELF", Cell: func(c api.CertView) string { return cli.YesNo(c.Self) }},
			{Title: "EPOCH", Cell: func(c api.CertView) string { return fmt.Sprint(c.Epoch) }},
			{
				Title: "EXPIRES", Cell: func(c api.CertView) string { return cli.Until(c.NotAfter, now) },
				Brief: func(c api.CertView) string { return cli.Relative(c.NotAfter, now) },
			},
			{Title: "FINGERPRINT", Cell: func(c api.CertView) string { return cli.ShortID(c.Fingerprint) }},
			{Title: "ID", Wide: true, Cell: func(c api.CertView) string { return cli.ShortID(c.ID) }},
		},
	}
}

func certShowCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "show [PEER]",
		Short: "Show a node's certificate and admission chain",
		Long: `Shows the certificate of PEER, or of this node if PEER is omitted. The output includes the admission
chain: the admissions that lead from the network's founder key to the node.

PEER is a node name, an ID or a unique ID prefix. Exits with status 5 if the peer is not found.`,
		Example:           "  g2g cert show\n  g2g cert show node-b -o json",
		Args:              cli.ExactArgs(0, "PEER"),
		ValidArgsFunction: api.CompletePeers(a),
	}
	f := cli.Output(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		p, err := api.FetchWith(c.Context(), a, cli.FirstArg(args))
		if err != nil {
			return err
		}
		cert, err := pickCert(p, args)
		if err != nil {
			return err
		}
		return cli.WriteObject(a.Out, f.Value, cert, cert.Name, ChainFields(cert, p))
	}
	return c
}

// pickCert returns the certificate of the node that args names, or else this node's own.
func pickCert(p api.Snapshot, args []string) (api.ChainView, error) {
	certs := api.CertsOf(p)
	if len(args) == 0 {
		return certs[0], nil
	}
	nodes := append([]api.PeerView{{ID: p.Self.ID, Name: p.Self.Name}}, p.Peers...)
	peer, err := api.Resolve(nodes, args[0])
	if err != nil {
		return api.ChainView{}, err
	}
	return certs[slices.IndexFunc(certs, func(cert api.ChainView) bool { return cert.ID == peer.ID })], nil
}

// standingMark starts the token ID field of a standing token's own link: "standin" in hexadecimal.
const standingMark = "7374616e64696e"

// ChainFields returns the table of g2g cert show.
func ChainFields(c api.ChainView, p api.Snapshot) []cli.Field {
	fields := []cli.Field{
		{Label: "name", Value: c.Name},
		{Label: "id", Value: c.ID},
		{Label: "epoch", Value: fmt.Sprint(c.Epoch)},
		{Label: "valid from", Value: cli.Moment(c.NotBefore)},
		{Label: "valid until", Value: cli.Until(c.NotAfter, p.Taken)},
		{Label: "fingerprint", Value: c.Fingerprint},
	}

	for _, l := range c.Chain {
		nominator := api.NameOf(p, l.Nominator)
		// NameOf returns the ID itself if it knows no such node. In the first link, that ID is the founder key's.
		if l.Depth == 1 && nominator == l.Nominator {
			nominator = "the founder key"
		}

		text := fmt.Sprintf("%s admitted by %s at %s as %s", api.NameOf(p, l.Subject), nominator, cli.Moment(l.IssuedAt), l.Mode)
		if strings.HasPrefix(l.TokenID, standingMark) {
			text = fmt.Sprintf("standing token issued by %s; its members expire at %s", nominator, cli.Moment(l.IssuedAt))
		}
		if !l.MayNominate {
			text += ", may not nominate"
		}
		fields = append(fields, cli.Field{Label: fmt.Sprintf("chain %d", l.Depth), Value: text})
	}
	return fields
}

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
