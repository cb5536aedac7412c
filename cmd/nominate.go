package cmd

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/pki"
)

func (a *app) nominateCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "nominate",
		Short: "Mint a token that lets another node join",
		Long: `Prints a token that lets another node join, alone on stdout. It is kept nowhere. Any node that has it can join, so
carry it by a way that you trust.

With --standing it is a token for machines that come and go, such as pods: it admits any number of them, also while no
other node that nominates is up. Who joined by it is a member for a third longer than new ones can join, so replace it in
time. "g2g token revoke" lets nobody else in, "g2g evict --token" shuts out all that came by it.`,
		Example: `  g2g nominate | ssh other g2g join -
  g2g nominate --mode client --ttl 24h --uses 10 --label "build machines"
  g2g nominate --dir a | g2g join - --dir b
  g2g nominate --standing --ttl 90d --label web --at mesh.example:7402 > token`,
		Args: cli.ExactArgs(0),
	}
	var n api.Nomination
	c.Flags().StringVar(&n.Mode, "mode", api.ModeServer, "server or client")
	cli.DurationFlag(c, &n.TTL, "ttl", 30*time.Minute, "how long the token holds, in whole seconds; 90d for a standing one")
	c.Flags().Uint32Var(&n.Uses, "uses", 1, "how many nodes may join with it")
	c.Flags().StringVar(&n.ForID, "for", "", "only the node with this ID may use it")
	c.Flags().StringVar(&n.Label, "label", "", "a note for g2g token list")
	c.Flags().BoolVar(&n.NoNominate, "no-nominate", false, "who joins with it may not nominate others")
	c.Flags().StringSliceVar(&n.At, "at", nil, "Registration address to write into the token (repeatable; default: what the node advertises)")
	c.Flags().BoolVar(&n.Standing, "standing", false, "any number of nodes may join with it, even while this one is down")
	key := founderFlag(c)
	f := cli.Output(c)
	cli.MustComplete(c, "mode", cobra.FixedCompletions([]string{api.ModeServer, api.ModeClient}, cobra.ShellCompDirectiveNoFileComp))
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := settleStanding(&n, c.Flags().Changed, *key); err != nil {
			return err
		}
		if err := checkNomination(n); err != nil {
			return err
		}
		var minted api.MintedView
		err := a.askAs(c.Context(), *key, func(node *api.Client, founder *pki.Identity) (err error) {
			if founder != nil {
				minted, err = nominateAs(c.Context(), node, n, founder)
				return err
			}
			minted, err = node.Nominate(c.Context(), n)
			return err
		})
		if err != nil {
			return err
		}
		if err := printToken(a, f.Value, minted); err != nil {
			return err
		}
		if !n.Standing {
			a.Note("nominated a %s-mode node: %s, holds %s", minted.Mode, cli.Count(int(minted.Uses), "use"), cli.InDays(n.TTL))
			return nil
		}
		members := n.TTL
		if minted.Ends != nil && minted.NotAfter != nil {
			members += minted.Ends.Sub(*minted.NotAfter)
		}
		a.Note("standing token %s: new nodes for %s, members for %s", minted.TokenID, cli.InDays(n.TTL), cli.InDays(members))
		if len(minted.Old) > 0 {
			a.Hint("these run a version that does not hold members to that end: %s", cli.ListFirst(minted.Old))
		}
		return nil
	}
	return c
}

// printToken prints the token alone, unless the whole story is asked for.
func printToken(a *app, f string, m api.MintedView) error {
	if f == cli.AsTable {
		f = cli.AsName
	}
	return cli.WriteObject(a.Out, f, m, m.Token, nil)
}

// checkNomination refuses what the node would refuse too, before it is asked.
func checkNomination(n api.Nomination) error {
	switch {
	case n.Mode != api.ModeServer && n.Mode != api.ModeClient:
		return cli.WrongChoice("mode", n.Mode, []string{api.ModeServer, api.ModeClient})
	case n.TTL < time.Second || n.TTL%time.Second != 0:
		return cli.WrongUsage(fmt.Sprintf("--ttl %s is not at least 1s in whole seconds", n.TTL), "try --ttl 30m")
	case n.Standing && (n.TTL < time.Minute || n.TTL > pki.MaxStandingLife):
		return cli.WrongUsage(fmt.Sprintf("--ttl %s is not 1m to %s", cli.InDays(n.TTL), cli.InDays(pki.MaxStandingLife)), "")
	case !n.Standing && n.TTL > pki.MaxTokenLife:
		return cli.WrongUsage(fmt.Sprintf("--ttl %s is over %s", cli.InDays(n.TTL), cli.InDays(pki.MaxTokenLife)), "for machines that come and go: --standing")
	case !n.Standing && (n.Uses == 0 || n.Uses > pki.MaxUses):
		return cli.WrongUsage(fmt.Sprintf("--uses %d is not 1 to %d", n.Uses, pki.MaxUses), "")
	case len(n.At) > pki.MaxTokenAddresses:
		return cli.WrongUsage(fmt.Sprintf("--at: %d addresses are over the bound of %d", len(n.At), pki.MaxTokenAddresses), "")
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
		return cli.WrongUsage(fmt.Sprintf("--for: %v", err), "the other node prints its ID with g2g status -o json | jq -r .id")
	}
	return nil
}
