package members

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// NewVouchCommand returns the vouch command.
func NewVouchCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "vouch PEER",
		Short: "Reinstate an evicted peer",
		Long: `Undoes the eviction of PEER. The peer keeps its identity and its admission chain (the record of who
admitted it), and it reconnects automatically. Nodes that were evicted because they had joined
through the peer are also reinstated. If the peer has joined again since its eviction, allow lists
stop refusing its ID.

The command first lists every known member that it affects. On a terminal, it then asks for
confirmation; in a script, it proceeds. If the peer is not evicted, the command changes nothing.

Run the command on the node that evicted the peer, or on one of that node's ancestors: the members
that it joined through, directly or indirectly. On any other member, pass --founder-key.

PEER is a node name, an ID or a unique ID prefix. Use "g2g peers --evicted" to list evicted peers.
Exits with status 4 if this node lacks the authority, or 5 if the peer is not found.`,
		Example: `  g2g vouch node-d --dry-run
  g2g vouch node-d
  g2g vouch node-d --founder-key /media/key/founder.key`,
		Args:              cli.ExactArgs(1, "PEER"),
		ValidArgsFunction: completeEvicted(a),
	}

	keyFile := local.FounderFlag(c)
	yes := c.Flags().Bool("yes", false, "do not ask for confirmation")
	var o changeOptions
	o.addFlags(c, cli.AsTable, cli.AsJSON, cli.AsLines)

	c.RunE = func(c *cobra.Command, args []string) error {
		var result api.MembershipChangeView
		ctx := c.Context()
		asks := a.CanPrompt() && !*yes
		err := local.CallWithKey(ctx, a, *keyFile, func(node *api.Client, founder *pki.Identity) (err error) {
			result, err = vouch(ctx, a, node, args[0], &o, founder, asks)
			return err
		})
		if err != nil {
			return err
		}

		reportVouched(a, result)
		return cli.WriteObject(a.Out, o.format.Value, result, "", nil)
	}
	return c
}

// vouch looks up a peer, previews its reinstatement and applies it. It signs with the founder key if that is not
// nil. If asks is set, it prompts before it affects any member.
func vouch(
	ctx context.Context, a *cli.App, node *api.Client, nameOrID string, o *changeOptions, founder *pki.Identity, asks bool,
) (api.MembershipChangeView, error) {
	peer, err := node.Member(ctx, nameOrID, api.ToReinstate)
	if err != nil {
		return api.MembershipChangeView{}, err
	}
	req := &adminpb.VouchRequest{Peer: peer.ID, Founder: founder != nil}
	result, err := applyChange(ctx, a, node, change{
		changeOptions: o, asks: asks, confirm: askToProceed(ctx, a, asks, "Reinstate "+peer.Name+"?"),
		preview: &adminpb.PreviewRequest{Request: &adminpb.PreviewRequest_Vouch{Vouch: req}},
		apply: func(api.MembershipChangeView) (api.MembershipChangeView, error) {
			return node.Vouch(ctx, peer.ID, founder)
		},
	})
	result.ID, result.Name = peer.ID, peer.Name
	return result, err
}

func reportVouched(a *cli.App, r api.MembershipChangeView) {
	switch others := withAction(r, "reinstate"); {
	case r.Unchanged:
		a.Note("%s is not evicted; nothing was changed", r.Name)
	case r.DryRun:
		reportDryRun(a, r)
	case len(others) > 0:
		a.Note("%s is reinstated, with %s: %s", r.Name, health.Count(len(others), "other member"), cli.ListFirst(others))
	default:
		a.Note("%s is reinstated", r.Name)
	}
	reportRoleEffects(a, r)
	if names := withAction(r, "evict"); len(names) > 0 && !r.DryRun {
		a.Warn("the evictions that reinstated members had signed apply again, so these lost access: %s", cli.ListFirst(names))
	}
}

// completeEvicted completes the names of evicted peers.
func completeEvicted(a *cli.App) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		list := func(ctx context.Context, node *api.Client) (names []cobra.Completion, err error) {
			records, err := node.Revocations(ctx)
			for _, r := range records {
				if r.Evicts() && r.ID != "" {
					names = append(names, cobra.CompletionWithDesc(api.AsTyped(r.Label(), typed), r.Reason))
				}
			}
			return names, err
		}
		return api.CompleteFromNode(a, list)(c, args, typed)
	}
}
