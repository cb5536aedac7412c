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
	"github.com/g2g-net/g2g/proto/health"
)

const nominateLong = `Issues a join token and prints it to stdout. The token is not stored and cannot be shown again.
Anyone who has it can join the network, so send it over a secure channel. By default, a token
admits one node, expires after 30 minutes, and works only while this node is running.

Use --standing for pods and other short-lived machines. A standing token admits any number of nodes,
even while its issuer is offline. Their memberships outlast the token by a third of its lifetime
(--ttl): by default, the token expires after 90 days, and the memberships 30 days later. Replace the
token before it expires.

With --role, the nodes that join hold those roles from the start (see "g2g roles"). They cannot
issue tokens, unless you also pass --may-grant. When you replace a standing token, pass the same
--label and --role. If the previous token with that label gives roles, --role is required.

If this node is reached through relays, the token also contains their registration addresses, and the
command warns if none of them accepts a connection. The node's relays can change, so give a standing
token a stable address with --at.

With --founder-key, the founder key is the issuer, and the token must be a standing token.

To prevent further joins with a token, use "g2g token revoke". To also evict the nodes that joined
with it, use "g2g evict --token".`

// NewNominateCommand returns the nominate command.
func NewNominateCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "nominate",
		Short: "Issue a token that lets another node join",
		Long:  nominateLong,
		Example: `  g2g nominate | ssh other g2g join -
  g2g nominate --mode client --ttl 24h --uses 10 --label "build machines"
  g2g nominate --role db | ssh db-1 g2g join -
  g2g nominate --dir a | g2g join - --dir b
  g2g nominate --standing --ttl 90d --label web --role web --at mesh.example:7402 | g2g generate secret | kubectl apply -f -`,
		Args: cli.ExactArgs(0),
	}

	var n api.Nomination
	c.Flags().StringVar(&n.Mode, "mode", api.ModeServer, "mode of the joining node: server or client")
	cli.DurationFlag(c, &n.TTL, "ttl", 30*time.Minute,
		"token lifetime, in whole seconds; --standing changes the default to 90d")
	c.Flags().Uint32Var(&n.Uses, "uses", 1, "number of nodes that can join with the token")
	c.Flags().StringVar(&n.ForID, "for", "", "restrict the token to the node with this ID")
	c.Flags().StringVar(&n.Label, "label", "", "description to show in g2g token list")
	c.Flags().BoolVar(&n.NoNominate, "no-nominate", false, "prevent nodes that join with the token from issuing tokens")
	c.Flags().StringSliceVar(&n.At, "at", nil,
		"registration address to include in the token (repeatable; default: the advertised addresses)")
	c.Flags().BoolVar(&n.Standing, "standing", false, "issue a reusable token that works even while this node is offline")
	c.Flags().StringSliceVar(&n.Roles, "role", nil, "role to give to the nodes that join (repeatable)")
	c.Flags().StringSliceVar(&n.MayGrant, "may-grant", nil, "role that the nodes that join may grant (repeatable; '*' for all)")
	cli.MustComplete(c, "role", api.CompleteRoles(a))
	cli.MustComplete(c, "may-grant", api.CompleteRoles(a))
	keyFile := local.FounderFlag(c)
	f := cli.Output(c)
	cli.MustComplete(c, "mode", cobra.FixedCompletions([]string{api.ModeServer, api.ModeClient}, cobra.ShellCompDirectiveNoFileComp))

	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := checkStandingFlags(&n, c.Flags().Changed, *keyFile); err != nil {
			return err
		}
		if err := cmp.Or(checkRoleFlags(&n, c.Flags().Changed), checkNomination(n)); err != nil {
			return err
		}

		var issued api.IssuedTokenView
		err := local.CallWithKey(c.Context(), a, *keyFile, func(node *api.Client, founder *pki.Identity) (err error) {
			issued, err = nominate(c.Context(), a, node, n, founder)
			return err
		})
		if err != nil {
			return err
		}

		if err := printToken(a, f.Value, issued); err != nil {
			return err
		}
		checkTokenRelays(c.Context(), a, n)
		reportIssued(a, n, issued)
		return nil
	}
	return c
}

// nominate issues a token, with the founder key if it is not nil.
func nominate(ctx context.Context, a *cli.App, node *api.Client, n api.Nomination, founder *pki.Identity) (issued api.IssuedTokenView, err error) {
	var previous api.NominationView
	var replaces bool
	if n.Standing {
		previous, replaces = previousToken(ctx, a, node, n)
	}
	// Pods switch to a new token by themselves, so they would all lose their roles.
	if replaces && n.Label != "" && len(n.Roles) == 0 && len(previous.Roles) > 0 {
		return issued, cli.WrongUsage(
			fmt.Sprintf("missing --role, because the previous token with this label, %s, gives %s", previous.TokenID, cli.List(previous.Roles)),
			"to replace that token, pass --role "+cli.List(previous.Roles)+"; for a token without roles, choose another label")
	}

	if founder != nil {
		issued, err = nominateAs(ctx, node, n, founder)
	} else {
		issued, err = node.Nominate(ctx, n)
	}
	if err == nil && replaces {
		warnOfOtherRoles(a, previous, issued.NominationView, founder != nil)
	}
	return issued, err
}

// checkRoleFlags validates --role and --may-grant, and normalizes their lists.
func checkRoleFlags(n *api.Nomination, given func(flag string) bool) error {
	switch {
	case given("role") && len(n.Roles) == 0: // an empty variable in a script would give a token that may nominate
		return cli.WrongUsage("--role must not be empty", "")
	case len(n.MayGrant) > 0 && (n.Standing || n.NoNominate || n.Mode == api.ModeClient):
		return cli.WrongUsage("--may-grant cannot be used with --standing, --no-nominate or --mode client: "+
			"only a member that can issue tokens can grant roles", "")
	}
	return normalizeRoles(&n.Roles, &n.MayGrant)
}

// reportIssued prints a note on the limits and roles of a new token.
func reportIssued(a *cli.App, n api.Nomination, issued api.IssuedTokenView) {
	var roles string
	if issued.HasGranted(false) {
		roles = "; roles: " + issued.RolesText()
	}
	if !n.Standing {
		a.Note("issued a %s-mode token: %s, expires in %s%s", issued.Mode, health.Count(int(issued.Uses), "use"),
			health.InDays(n.TTL), roles)
		return
	}
	membershipTTL := n.TTL
	if issued.Ends != nil && issued.NotAfter != nil {
		// Memberships end a while after the token itself has expired at NotAfter.
		membershipTTL += issued.Ends.Sub(*issued.NotAfter)
	}
	a.Note("issued standing token %s: the token expires in %s, and memberships expire in %s%s", issued.TokenID,
		health.InDays(n.TTL), health.InDays(membershipTTL), roles)
}

// printToken prints only the token, unless the format is JSON.
func printToken(a *cli.App, format string, issued api.IssuedTokenView) error {
	if cli.IsTable(format) {
		format = cli.AsName
	}
	return cli.WriteObject(a.Out, format, issued, issued.Token, nil)
}

// checkNomination applies the node's own checks before the node is called.
func checkNomination(n api.Nomination) error {
	switch {
	case n.Mode != api.ModeServer && n.Mode != api.ModeClient:
		return cli.WrongChoice("mode", n.Mode, []string{api.ModeServer, api.ModeClient})
	case n.TTL < time.Second || n.TTL%time.Second != 0:
		return cli.WrongUsage(fmt.Sprintf("invalid --ttl %s: must be a whole number of seconds, at least 1s", n.TTL),
			"try --ttl 30m")
	case n.Standing && (n.TTL < time.Minute || n.TTL > pki.MaxStandingLife):
		return cli.WrongUsage(fmt.Sprintf("invalid --ttl %s: must be between 1m and %s", health.InDays(n.TTL),
			health.InDays(pki.MaxStandingLife)), "")
	case !n.Standing && n.TTL > pki.MaxTokenLife:
		return cli.WrongUsage(fmt.Sprintf("--ttl %s exceeds the maximum of %s", health.InDays(n.TTL),
			health.InDays(pki.MaxTokenLife)), "use --standing for a long-lived, reusable token")
	case !n.Standing && (n.Uses == 0 || n.Uses > pki.MaxUses):
		return cli.WrongUsage(fmt.Sprintf("invalid --uses %d: must be between 1 and %d", n.Uses, pki.MaxUses), "")
	case len(n.At) > pki.MaxTokenAddresses:
		return cli.WrongUsage(fmt.Sprintf("too many --at addresses: got %d, the maximum is %d", len(n.At),
			pki.MaxTokenAddresses), "")
	}

	for i := range n.At {
		if err := local.CheckAt(&n.At[i]); err != nil {
			return err
		}
	}

	if n.ForID == "" {
		return nil
	}
	if err := cli.CheckID(n.ForID); err != nil {
		return cli.WrongUsage(fmt.Sprintf("--for: %v", err),
			"to find the ID, run this on the joining node: g2g status -o json | jq -r .id")
	}
	return nil
}
