// Package members implements the commands that control who is a member of the network: nominate,
// token, roles, evict, vouch, forget and founder-key. It previews and confirms changes, and signs with
// the founder key, which it must never send to the node. The node decides what is permitted.
package members

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// NewTokenCommand returns the token command.
func NewTokenCommand(a *cli.App) *cobra.Command {
	create := NewNominateCommand(a)
	create.Use, create.Short = "create", "Issue a token (same as g2g nominate)"
	create.Long = `Issues a join token. This is another name for "g2g nominate", whose help has the details.`
	create.Example = "  g2g token create --ttl 1h"
	return cli.Group(&cobra.Command{
		Use:   "token",
		Short: "Create, list, inspect and revoke join tokens",
		Long:  "Manages the tokens with which nodes join the network. Without a command, lists the tokens.",
	}, create, tokenListCommand(a), tokenInspectCommand(a), tokenRevokeCommand(a))
}

func tokenListCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "list",
		Short: "List the tokens known to this node",
		Long: `Lists the join tokens that this node knows about, including those issued by other members. Each row
shows a token's ID, issuer, mode, use count and expiry, and the nodes that joined with it. The
secret part of a token is never stored.

A standing token admits any number of nodes until it expires. The MEMBERS UNTIL column shows when
the memberships of those nodes expire, and USED counts those of them that this node has seen.

If any token gives roles, the ROLES column shows what a node gets if it joins with the token now.`,
		Example: "  g2g token list\n  g2g token list -o json | jq '.[] | select(.uses_left > 0)'",
		Args:    cli.ExactArgs(0),
	}
	f := cli.Output(c)
	c.RunE = api.Run(a, func(ctx context.Context, node *api.Client, _ []string) error {
		all, err := node.Nominations(ctx)
		if err != nil {
			return err
		}
		return NominationListing(time.Now()).Write(a.Out, f.Value, all)
	})
	return c
}

// NominationListing returns the output of g2g token list.
func NominationListing(now time.Time) cli.Listing[api.NominationView] {
	return cli.Listing[api.NominationView]{
		Name: func(n api.NominationView) string { return n.TokenID },
		Columns: []cli.Column[api.NominationView]{
			{Title: "TOKEN", Cell: func(n api.NominationView) string { return n.TokenID }},
			{Title: "ISSUER", Spare: 3, Cell: nominatorName},
			{Title: "MODE", Cell: func(n api.NominationView) string { return n.Mode }},
			{Title: "STATE", Cell: func(n api.NominationView) string { return string(n.State(now)) }},
			{Title: "USED", Cell: nominationUses},
			{
				Title: "EXPIRES", Cell: func(n api.NominationView) string { return cli.Until(n.NotAfter, now) },
				Brief: func(n api.NominationView) string { return cli.Relative(n.NotAfter, now) },
			},
			{
				Title: "MEMBERS UNTIL", Spare: 4, Cell: func(n api.NominationView) string { return cli.Moment(n.Ends) },
				Brief: func(n api.NominationView) string { return cli.Date(n.Ends) },
			},
			{Title: "ROLES", Optional: true, Spare: 1, Cell: api.NominationView.RolesText},
			{Title: "LABEL", Spare: 2, Cell: func(n api.NominationView) string { return n.Label }},
			{Title: "USED BY", Spare: 5, List: true, Cell: nominationUsers},
		},
	}
}

func nominationUses(n api.NominationView) string {
	if n.Standing {
		return fmt.Sprint(n.Used)
	}
	return fmt.Sprintf("%d/%d", n.Used, n.Uses)
}

func nominatorName(n api.NominationView) string {
	return cmp.Or(n.NominatorName, cli.ShortID(n.Nominator))
}

func nominationUsers(n api.NominationView) string {
	return cli.List(cli.Map(n.Users, func(u api.UseView) string { return cmp.Or(u.Name, cli.ShortID(u.ID)) }))
}

// completeTokens completes the IDs of the tokens that the node knows.
func completeTokens(a *cli.App) cobra.CompletionFunc {
	return api.CompleteFromNode(a, func(ctx context.Context, node *api.Client) (ids []cobra.Completion, err error) {
		all, err := node.Nominations(ctx)
		for _, n := range all {
			ids = append(ids, cobra.CompletionWithDesc(n.TokenID, n.Mode+" "+n.Label))
		}
		return ids, err
	})
}

func tokenInspectCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "inspect [TOKEN|-|@FILE]",
		Short: "Decode a token",
		Long: `Decodes a token offline and shows its ID, mode, network, nominator (the node that issued it), expiry
and addresses. The token's secret is never printed. Pass - to read the token from standard input, or
@FILE to read it from a file.

To see which roles the token gives, or whether it has been used up or revoked, run "g2g token list"
on a member.`,
		Example: "  g2g token inspect @token.txt\n  g2g nominate | g2g token inspect - -o json",
		Args:    cli.ExactArgs(0, "TOKEN"),
	}
	f := cli.Output(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		text, err := a.TokenText(c.Context(), cli.FirstArg(args))
		if err != nil {
			return err
		}
		token, err := local.ParseToken(text)
		if err != nil {
			return err
		}
		return cli.WriteObject(a.Out, f.Value, token, token.TokenID, tokenFields(token, time.Now()))
	}
	return c
}

func tokenFields(t local.TokenView, now time.Time) []cli.Field {
	fields := []cli.Field{
		{Label: "token", Value: t.TokenID},
		{Label: "mode", Value: t.Mode},
		{Label: "network", Value: t.NetworkPrefix},
		{Label: "nominator", Value: t.NominatorPrefix},
		{Label: "expires", Value: cli.Until(t.NotAfter, now)},
		{Label: "addresses", Value: cli.List(t.Addresses)},
	}
	if t.Standing {
		fields = append(fields, cli.Field{Label: "members until", Value: cli.Until(t.Ends, now)})
	}
	return fields
}

const tokenRevokeHelp = `Revokes a token so that no more nodes can join with it. TOKEN-ID is an ID from "g2g token list" or
a unique prefix of one. Run the command on the node that issued the token, or pass --founder-key
to revoke any token. An ancestor of the issuer can also revoke a standing token.

Nodes that already joined with the token remain members. If the token has leaked, use
"g2g evict --token" instead, which also evicts them.

For a standing (reusable) token, the command first lists the known members that joined with it,
running or not. On a terminal, it then asks for confirmation; in a script, it proceeds. The members
that it keeps expire at the same time as before. At most 254 members can be kept, or 253 by a signer
that did not issue the token; if there are more, those that have been absent longest lose access,
and the command says so. A member that another node has evicted stays evicted.

Exits with status 3 if the members to keep cannot all be listed, or if no other server confirms the
revocation, as for "g2g evict". On its issuer, a token that is not a standing token needs no
confirmation. Exits with status 4 if this node has no authority over a standing token, or 5 if the
token is not found, or if it is not a standing token and another node issued it.`

// revokedView is the result of g2g token revoke.
type revokedView struct {
	api.NominationView
	api.EffectView
}

func tokenRevokeCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "revoke TOKEN-ID",
		Short: "Revoke a token to prevent further joins",
		Long:  tokenRevokeHelp,
		Example: `  g2g token revoke 93f43563e7f08a56 --dry-run
  g2g token revoke 93f43563e7f08a56 --seen-within 1d
  g2g token revoke 93f43563e7f08a56 --founder-key /media/key/founder.key`,
		Args:              cli.ExactArgs(1, "TOKEN-ID"),
		ValidArgsFunction: completeTokens(a),
	}

	var o changeOptions
	keyFile := local.FounderFlag(c)
	yes := c.Flags().Bool("yes", false, "do not ask for confirmation")
	finishKeepFlags := o.addKeepFlags(c, "proceed even if the members to keep cannot all be listed, or the table is nearly full")
	o.addFlags(c)

	c.RunE = func(c *cobra.Command, args []string) error {
		if cli.IsToken(args[0]) {
			return cli.WrongUsage("expected a token ID, not the token itself", "use g2g token inspect to find the token's ID")
		}
		if err := finishKeepFlags(); err != nil {
			return err
		}

		var revoked revokedView
		err := local.CallWithKey(c.Context(), a, *keyFile, func(node *api.Client, founder *pki.Identity) (err error) {
			revoked, err = revoke(c.Context(), a, node, args[0], &o, founder, a.CanPrompt() && !*yes)
			return err
		})
		if *keyFile == "" {
			err = withIssuerHint(err)
		}
		if err != nil {
			return err
		}

		return cli.WriteObject(a.Out, o.format.Value, revoked, revoked.TokenID, nil)
	}
	return c
}

// revoke revokes the token whose ID starts with idPrefix, keeps the members that joined with it, and reports the
// outcome. It signs with the founder key if that is not nil. If asks is set, it prompts before it affects any
// member.
func revoke(
	ctx context.Context, a *cli.App, node *api.Client, idPrefix string, o *changeOptions, founder *pki.Identity, asks bool,
) (revokedView, error) {
	id, err := node.TokenID(ctx, idPrefix)
	if err != nil {
		return revokedView{}, err
	}
	token, err := node.Nomination(ctx, id)
	if err != nil {
		return revokedView{}, err
	}

	result := api.MembershipChangeView{EffectView: api.EffectView{Members: []api.AdmissionView{}, Warnings: []string{}, DryRun: o.dryRun}}
	if token.Standing || founder != nil {
		// Other nodes must learn of this revocation, so it takes the form of an eviction that keeps the members.
		req := o.request(true)
		req.Token, req.Founder = id, founder != nil
		result, err = applyChange(ctx, a, node, change{
			changeOptions: o, asks: asks, confirm: askToProceed(ctx, a, asks, "Revoke token "+id+"?"),
			preview: &adminpb.PreviewRequest{Request: &adminpb.PreviewRequest_Evict{Evict: req}},
			apply: func(p api.MembershipChangeView) (api.MembershipChangeView, error) {
				return node.Evict(ctx, req, founder, p)
			},
		})
	} else {
		err = revokeAtIssuer(ctx, node, token, o)
	}
	if err == nil {
		token, err = node.Nomination(ctx, id) // its state after the revocation
	}
	if err != nil {
		return revokedView{}, err
	}

	reportRevoked(a, token, result)
	return revokedView{token, result.EffectView}, nil
}

// revokeAtIssuer revokes a token that only its issuer can redeem. That affects no member.
func revokeAtIssuer(ctx context.Context, node *api.Client, token api.NominationView, o *changeOptions) error {
	if o.seenWithin != nil {
		return cli.WrongUsage("--seen-within applies only to standing tokens", "")
	}
	if !o.dryRun {
		return node.Revoke(ctx, token.TokenID)
	}
	// A dry run only checks that this node is the issuer.
	p, err := node.Snapshot(ctx)
	if err == nil && token.Nominator != p.Self.ID {
		return &cli.Failure{Why: fmt.Errorf("token %s was not issued by this node", token.TokenID), Code: cli.ExitNobody}
	}
	return err
}

func reportRevoked(a *cli.App, token api.NominationView, r api.MembershipChangeView) {
	switch {
	case r.DryRun:
		reportDryRun(a, r)
		return
	case token.Standing:
		a.Note("revoked %s; kept %s that joined with it", token.TokenID, health.Count(len(r.Below), "member"))
	default:
		a.Note("revoked %s (uses: %d of %d)", token.TokenID, token.Used, token.Uses)
	}
	reportNotKept(a, r)
	reportRoleEffects(a, r)
}

// withIssuerHint adds a hint on where to revoke a token that this node did not issue.
func withIssuerHint(err error) error {
	f := cli.Explain(err)
	if err == nil || f.Code != cli.ExitNobody || f.Hint != "" {
		return err
	}
	f.Hint = "run this on the node that issued the token (see g2g token list), or pass --founder-key FILE"
	return &f
}
