package cmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/pki"
)

func (a *app) vouchCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "vouch PEER",
		Short: "Reinstate an evicted peer",
		Long: `Undoes the eviction of PEER. The peer keeps its identity and its admission chain (the record of who
admitted it), and it reconnects automatically. Nodes that were evicted because they had joined
through the peer are also reinstated.

Run the command on the node that evicted the peer, or on one of that node's ancestors. A node's
ancestors are the member that issued its token, the member that issued that member's token, and so
on. To run the command on any other member, pass --founder-key.

PEER is a node name, an ID or a unique ID prefix. Use "g2g peers --evicted" to list evicted peers.
Exits with status 5 if the peer is not found.`,
		Example: `  g2g vouch node-d
  g2g vouch node-d --founder-key /media/key/founder.key`,
		Args:              cli.ExactArgs(1, "PEER"),
		ValidArgsFunction: a.completeEvicted,
	}
	key := founderFlag(c)
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)
	c.RunE = func(c *cobra.Command, args []string) error {
		var ruled api.RuledView
		err := a.askAs(c.Context(), *key, func(node *api.Client, founder *pki.Identity) error {
			peer, err := node.Member(c.Context(), args[0], true)
			if err != nil {
				return err
			}
			ruled, err = node.Vouch(c.Context(), peer.ID, founder)
			ruled.ID, ruled.Name = peer.ID, peer.Name
			return err
		})
		if err != nil {
			return err
		}
		a.Note("%s is reinstated", ruled.Name)
		if f.Value == cli.AsTable {
			return nil
		}
		return cli.WriteObject(a.Out, f.Value, ruled, "", nil)
	}
	return c
}

// completeEvicted offers the names of the peers that are out.
func (a *app) completeEvicted(c *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	ctx, cancel := context.WithTimeout(c.Context(), cli.CompletionTimeout)
	defer cancel()
	var names []cobra.Completion
	_ = a.ask(ctx, func(node *api.Client) error {
		rulings, err := node.Rulings(ctx)
		for _, r := range rulings {
			if r.Out && r.ID != "" {
				names = append(names, cobra.CompletionWithDesc(rulingListing.Name(r), r.Reason))
			}
		}
		return err
	})
	return names, cobra.ShellCompDirectiveNoFileComp
}
