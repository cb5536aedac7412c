package members

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/health"
)

// NewForgetCommand returns the forget command.
func NewForgetCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "forget PEER",
		Short: "Remove a dead or left peer from every member's list",
		Long: `Asks every server-mode member to stop listing a peer that is dead or has left, without waiting for
dead.keep to pass. Use it after you replace a machine, so that the old node stops triggering alerts.
Each member forgets the peer only if it considers the peer dead or left, and emits a "forgotten"
event. The peer also stops counting toward the findings "partitioned" and "outage", which outlast
dead.keep, and no longer fails "g2g query".

PEER is a name, an ID or an ID prefix. A name means every dead or left peer that has it, and never a
live one. If no listed peer matches, the command looks among the absent members that
"g2g peers --admitted" shows.

The peer's credentials stay valid, and it is listed again if it starts. To revoke them, use
"g2g evict".

Exits with status 1 if the peer is alive, or 5 if no member lists it or counts it as missing. If some
members may still list the peer, the command names them and exits with status 3. To try again, pass
the ID that it prints.

Client-mode members are not asked, so the command warns if there are any. On a client-mode member,
the command changes only its own list.`,
		Example:           "  g2g forget web-3\n  g2g peers --filter state:dead --allow-empty -o name | xargs -r -n1 g2g forget",
		Args:              cli.ExactArgs(1, "PEER"),
		ValidArgsFunction: completeForgettable(a),
	}
	f := cli.Output(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		return api.Call(c.Context(), a, func(node *api.Client) error { return forget(c.Context(), a, node, args[0], f.Value) })
	}
	return c
}

// forget asks the members to stop listing a peer, and prints the result.
func forget(ctx context.Context, a *cli.App, node *api.Client, peer, format string) error {
	result, err := node.Forget(ctx, peer)
	if err != nil {
		return err
	}
	err = cli.WriteObject(a.Out, format, result, strings.Join(result.Peers, ","), []cli.Field{
		{Label: "peer", Value: cli.List(result.Peers)},
		{Label: "forgotten by", Value: health.Count(result.Forgot, "node")},
		{Label: "not listed by", Value: health.Count(result.Unlisted, "node")},
	})
	if err != nil {
		return err
	}
	if result.Clients {
		a.Warn("client-mode members were not asked; run g2g forget on each one, or wait for dead.keep to pass")
	}
	return checkForgotten(result)
}

// checkForgotten returns an error if some server-mode members may still list the peer, or if no member listed it
// in the first place.
func checkForgotten(v api.ForgottenView) error {
	f := &cli.Failure{
		Hint: "try again later with the ID above, or wait for dead.keep to pass on those members", Code: cli.ExitUnreachable,
	}
	switch {
	case v.FailedCount > 0:
		f.Why = fmt.Errorf("%s may still list the peer: %s", health.Count(v.FailedCount, "member"), api.ListMissed(v.Failed))
	case v.Coverage != api.Complete:
		f.Why = errors.New("cannot confirm that every member was asked: this node may be isolated")
	case v.Forgot == 0:
		return &cli.Failure{
			Why:  fmt.Errorf("no member lists %s", cli.List(v.Peers)),
			Hint: "the peer may have been forgotten already", Code: cli.ExitNobody,
		}
	default:
		return nil
	}
	return f
}

// completeForgettable completes the names of the peers that are dead or have left.
func completeForgettable(a *cli.App) cobra.CompletionFunc {
	return func(
		c *cobra.Command, args []string, typed string,
	) (names []cobra.Completion, _ cobra.ShellCompDirective) {
		for _, p := range api.CompletionSnapshot(c.Context(), a).Peers {
			if len(args) == 0 && (p.State == api.StateDead || p.State == api.StateLeft) {
				names = append(names, cobra.CompletionWithDesc(api.AsTyped(p.Name, typed), p.State))
			}
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}
