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
