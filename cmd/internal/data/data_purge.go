package data

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

func dataOriginsCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "origins",
		Short: "List the nodes that loaded the stored samples",
		Long: `Lists the nodes that loaded the samples stored on this node, with the number of samples from each.
A sample that several nodes loaded is counted for one of them. The origin is unknown for samples
that arrived without one. The node must be running.`,
		Example: "  g2g data origins\n  g2g data origins -o json",
		Args:    cli.ExactArgs(0),
	}
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)
	c.RunE = api.Run(a, func(ctx context.Context, node *api.Client, _ []string) error {
		list, err := origins(ctx, a, node)
		if err != nil {
			return err
		}
		return cli.Listing[api.OriginView]{Columns: []cli.Column[api.OriginView]{
			{Title: "NAME", Cell: api.OriginView.Label},
			{Title: "ID", Cell: func(o api.OriginView) string { return cli.ShortID(o.ID) }},
			{Title: "STATE", Cell: func(o api.OriginView) string { return o.State }},
			{Title: "SAMPLES", Cell: func(o api.OriginView) string { return strconv.Itoa(o.Samples) }},
		}}.Write(a.Out, f.Value, list.Origins)
	})
	return c
}

// A purgedView is the result of a purge.
type purgedView struct {
	ID      string `json:"id"` // empty for --unknown
	Name    string `json:"name"`
	Removed int    `json:"removed"` // on this node
}

func dataPurgeCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "purge PEER|--unknown",
		Short: "Delete the samples of an evicted or expired node everywhere",
		Long: `Deletes the samples that PEER loaded. They are deleted on this node at once, on other members as
they replicate, and on absent members when they return. The command asks for confirmation. Without a
terminal, pass --yes.

PEER must be evicted, or its membership must have expired. To delete the samples of a member, run
"g2g data clear" there. A sample that another node also loaded may be deleted too, until that node
replicates it again.

Run the command on a node that replicates samples, and that PEER joined through, directly or
indirectly. On any other such node, pass --founder-key. Without that authority, the command exits
with status 4.

With --unknown, the command instead deletes the samples whose origin is unknown. It covers those
that this node stores, and needs a root, such as the first node, or --founder-key. Running nodes
that loaded them replicate them again.

PEER is a node name, an ID or a unique ID prefix. "g2g data origins" lists the candidates. Exits with
status 5 if the peer is not found.`,
		Example: `  g2g data purge node-d
  g2g data purge node-a --founder-key /media/key/founder.key
  g2g data purge --unknown --yes`,
		Args: cobra.ArbitraryArgs,
	}

	unknown := c.Flags().Bool("unknown", false, "delete the samples whose origin is unknown")
	yes := c.Flags().Bool("yes", false, "do not ask for confirmation")
	keyFile := local.FounderFlag(c)
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)

	c.RunE = func(c *cobra.Command, args []string) error {
		wantArgs := 1
		if *unknown {
			wantArgs = 0
		}
		if len(args) != wantArgs {
			return cli.WrongUsage("expected either one PEER or --unknown", `"g2g data origins" lists the nodes that loaded samples`)
		}
		if !*yes && !a.CanPrompt() {
			return cli.WrongUsage("--yes is required when not running in a terminal", "to confirm the purge, add --yes")
		}

		var purged purgedView
		err := local.CallWithKey(c.Context(), a, *keyFile, func(node *api.Client, founder *pki.Identity) error {
			list, err := origins(c.Context(), a, node)
			target := list.Unknown()
			if err == nil && !*unknown {
				target, err = node.PurgeTarget(c.Context(), list, args[0])
			}

			if err == nil {
				purged, err = purge(c.Context(), a, node, target, founder, !*yes)
			}
			if remaining := list.Unknown().Samples; err == nil && !*unknown && remaining > 0 {
				a.Warn("the origin of %s is unknown, and the purge does not cover them; see --unknown", health.Count(remaining, "sample"))
			}
			return err
		})
		if err != nil {
			return err
		}

		return cli.WriteObject(a.Out, f.Value, purged, "", nil)
	}
	return c
}

// origins lists the origins of the node's samples, and warns if their states may be out of date.
func origins(ctx context.Context, a *cli.App, node *api.Client) (api.OriginList, error) {
	list, err := node.Origins(ctx)
	if list.Gap != "" {
		a.Warn("the names and states of the origins may be out of date: %s", list.Gap)
	}
	return list, err
}

// purge deletes the samples that target loaded, or those of unknown origin if target has no ID, and reports what
// may keep or restore them. If confirm is true, it first asks the user. founder may be nil.
func purge(
	ctx context.Context, a *cli.App, node *api.Client, target api.OriginView, founder *pki.Identity, confirm bool,
) (purgedView, error) {
	if target.IsMember() {
		return purgedView{}, cli.WrongUsage(fmt.Sprintf("cannot purge the samples of %s: it is still a member", target.Label()),
			`run "g2g data clear" there, or evict it first`)
	}

	what := "the samples whose origin is unknown"
	if target.ID != "" {
		what = fmt.Sprintf("the samples that %s (%s) loaded", target.Label(), cli.ShortID(target.ID))
	}
	if confirm {
		if err := a.Confirm(ctx, fmt.Sprintf("Delete %s on all members? This node has %d.", what, target.Samples)); err != nil {
			return purgedView{}, err
		}
	}

	removed, err := node.Purge(ctx, target.ID, founder)
	if err != nil {
		return purgedView{}, err
	}

	purged := purgedView{ID: target.ID, Name: target.Name, Removed: removed}
	if purged.Removed > 0 {
		a.Note("%s removed here; peers remove theirs as they replicate", health.Count(purged.Removed, "sample"))
	} else {
		a.Warn(`this node has none of %s; see "g2g data origins"`, what)
	}
	if p, err := node.Snapshot(ctx); err == nil && p.Self.Status.Isolated {
		a.Warn("this node is not connected to any peer, so the purge spreads only once it is")
	}

	if target.ID == "" && purged.Removed > 0 {
		a.Note("any of these samples that a running node loaded will replicate again")
	}
	return purged, nil
}
