package cmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/pki"
)

func (a *app) tokenCommand() *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "token",
		Short: "List, inspect and revoke tokens",
	}, a.tokenListCommand(), a.tokenInspectCommand(), a.tokenRevokeCommand())
}

func (a *app) tokenListCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "list",
		Short: "List the nominations known here",
		Long: `Lists the nominations behind the tokens of the network, as far as this node knows them: by whom, for which mode, how
often they were and may be used, until when, and who joined. The tokens themselves are kept nowhere.

A standing token admits any number of nodes until its time, and all that joined by it are members until MEMBERS UNTIL.`,
		Example: "  g2g token list\n  g2g token list -o json | jq '.[] | select(.uses_left > 0)'",
		Args:    cli.ExactArgs(0),
	}
	f := cli.Output(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		var all []api.NominationView
		err := a.ask(c.Context(), func(node *api.Client) (err error) {
			all, err = node.Nominations(c.Context())
			return err
		})
		if err != nil {
			return err
		}
		return nominationListing(time.Now()).Write(a.Out, f.Value, all)
	}
	return c
}

func nominationListing(now time.Time) cli.Listing[api.NominationView] {
	return cli.Listing[api.NominationView]{
		Name: func(n api.NominationView) string { return n.TokenID },
		Columns: []cli.Column[api.NominationView]{
			{Title: "TOKEN", Cell: func(n api.NominationView) string { return n.TokenID }},
			{Title: "BY", Cell: nominatorName},
			{Title: "MODE", Cell: func(n api.NominationView) string { return n.Mode }},
			{Title: "STATE", Cell: func(n api.NominationView) string { return nominationState(n, now) }},
			{Title: "USED", Cell: nominationUses},
			{Title: "UNTIL", Cell: func(n api.NominationView) string { return cli.Until(n.NotAfter, now) }},
			{Title: "MEMBERS UNTIL", Cell: func(n api.NominationView) string { return cli.Moment(n.Ends) }},
			{Title: "LABEL", Cell: func(n api.NominationView) string { return n.Label }},
			{Title: "USED BY", Cell: nominationUsers},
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
	if n.NominatorName != "" {
		return n.NominatorName
	}
	return cli.ShortID(n.Nominator)
}

func nominationUsers(n api.NominationView) string {
	names := make([]string, len(n.Users))
	for i, u := range n.Users {
		names[i] = u.Name
		if u.Name == "" {
			names[i] = cli.ShortID(u.ID)
		}
	}
	return cli.List(names)
}

// nominationState says what would happen to somebody who came with the token now.
func nominationState(n api.NominationView, now time.Time) string {
	switch {
	case n.RevokedAt != nil:
		return "revoked"
	case n.UsesLeft == 0 && !n.Standing:
		return "used up"
	case n.NotAfter != nil && !now.Before(*n.NotAfter):
		return "expired"
	case n.Standing:
		return "standing"
	}
	return "open"
}

func (a *app) tokenRevokeCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "revoke TOKEN-ID",
		Short: "Void a token before its time",
		Long: `Voids a token that this node minted, by the ID that "g2g token list" shows or a unique prefix of it. Nodes that joined
with it stay members, after a standing token those that this node knows. To shut them out too: g2g evict --token. The
founder key voids the tokens of all.`,
		Example: `  g2g token revoke $(g2g token list -o name | head -1)
  g2g token revoke 93f43563e7f08a56 --founder-key /media/key/founder.key`,
		Args:              cli.ExactArgs(1, "TOKEN-ID"),
		ValidArgsFunction: a.completeTokens,
	}
	key := founderFlag(c)
	f := cli.Output(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		if cli.IsToken(args[0]) {
			return cli.WrongUsage("this is a token, not a token ID", "g2g token inspect - shows the ID of a token")
		}
		var revoked api.NominationView
		err := a.askAs(c.Context(), *key, func(node *api.Client, founder *pki.Identity) (err error) {
			revoked, err = node.Revoke(c.Context(), args[0], founder)
			return err
		})
		if err != nil {
			return err
		}
		if revoked.Standing {
			a.Note("revoked %s; kept %s that came by it", revoked.TokenID, cli.Count(int(revoked.Used), "member"))
		} else {
			a.Note("revoked %s: %d of %s were used", revoked.TokenID, revoked.Used, cli.Count(int(revoked.Uses), "use"))
		}
		if f.Value == cli.AsTable {
			return nil
		}
		return cli.WriteObject(a.Out, f.Value, revoked, revoked.TokenID, nil)
	}
	return c
}

// completeTokens offers the IDs of the nominations known here.
func (a *app) completeTokens(c *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	ctx, cancel := context.WithTimeout(c.Context(), cli.CompletionTimeout)
	defer cancel()
	var ids []cobra.Completion
	_ = a.ask(ctx, func(node *api.Client) error {
		all, err := node.Nominations(ctx)
		for _, n := range all {
			ids = append(ids, cobra.CompletionWithDesc(n.TokenID, n.Mode+" "+n.Label))
		}
		return err
	})
	return ids, cobra.ShellCompDirectiveNoFileComp
}
