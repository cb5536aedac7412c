package inspect

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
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
