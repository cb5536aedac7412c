package cmd

import (
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
)

func (a *app) waitCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "wait --for COND...",
		Short: "Wait until the network is as it should be",
		Long: `Waits until every condition holds (with --any: one of them), as the node in the folder sees it, and for that node
to be up. On time-out (exit 6) it says of each condition what was seen, and at which peers.

Conditions:
  joined           the node is a member of a network
  converged        every alive peer lists the same alive set
  peers>=N         so many others are listed, in any state and mode
  alive==N         so many server-mode others are alive; also late, dead, left, evicted, unreachable
  clients>=N       so many client-mode members are known
  signatures<D     the distances of all alive peers that this node talks to are known and below D
  order>=N         so many peers are in the query order
  groups==N        the peers are in so many latency groups
  peer:NAME=STATE  that peer is alive, late, dead, left, evicted or unreachable

The operators are >=, <=, ==, !=, > and <; quote them for a shell.`,
		Example: `  g2g wait --for joined
  g2g wait --for 'alive==4' --for converged --timeout 30s
  g2g wait --any --for peer:node-b=dead --for peer:node-b=left`,
		Args: cli.ExactArgs(0),
	}
	texts := c.Flags().StringArray("for", nil, "condition (repeatable)")
	any := c.Flags().Bool("any", false, "one of the conditions is enough")
	var timeout time.Duration
	cli.DurationFlag(c, &timeout, "timeout", 60*time.Second, "give up after this")
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)
	cli.MustComplete(c, "for", a.completeCondition)
	c.RunE = func(c *cobra.Command, _ []string) error {
		if len(*texts) == 0 {
			return cli.WrongUsage("no condition", "try g2g wait --for joined")
		}
		if timeout <= 0 {
			return cli.WrongUsage("--timeout is not above zero", "try --timeout 30s")
		}
		w := api.Waiter{App: a.App, Any: *any}
		for _, text := range *texts {
			one, err := api.ParseCondition(text)
			if err != nil {
				return err
			}
			w.Conditions = append(w.Conditions, one)
		}
		dir, err := a.Dir()
		if err != nil {
			return err
		}
		return w.Run(c.Context(), dir, timeout, f.Value)
	}
	return c
}

// completeCondition offers subjects, then peers and states.
func (a *app) completeCondition(c *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
	rest, isPeer := strings.CutPrefix(typed, api.SubjectPeer+":")
	if !isPeer {
		words := append([]string{api.SubjectJoined, api.SubjectConverged, api.SubjectSignatures + "<", api.SubjectPeer + ":"}, withSuffix(api.Counted, ">=")...)
		return words, cobra.ShellCompDirectiveNoSpace | cobra.ShellCompDirectiveNoFileComp
	}
	if name, _, ok := strings.Cut(rest, "="); ok {
		return cli.WithPrefix(api.SubjectPeer+":"+name+"=", append(slices.Clone(api.States), api.Unreachable)), cobra.ShellCompDirectiveNoFileComp
	}
	return a.peerNames(c.Context(), api.SubjectPeer+":"), cobra.ShellCompDirectiveNoSpace | cobra.ShellCompDirectiveNoFileComp
}
