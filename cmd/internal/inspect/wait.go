package inspect

import (
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
)

const waitLong = `Waits until the local node is running and all the given conditions are true from its point of view.
On timeout, the command exits with status 6 and reports the last observed state of each condition,
including the peers involved.

Conditions:
  joined           this node is a member of a network
  ready            this node passes its readiness check
  healthy          this node reports no findings in g2g status, not even warnings
  converged        this node and its active peers agree on which members are alive
  replicated       every active peer that replicates holds the same data as this node, and
                   there is at least one; over capacity, each of this node's samples has
                   another copy, and its deletions have reached the running members
  peers>=N         number of known peers, in any state or mode
  alive==N         number of server-mode peers that are alive; you can also count
                   late, dead, left, evicted or unreachable peers
  clients>=N       number of known client-mode members
  signatures<D     data divergence is known and below D for every active peer that is alive
  order>=N         number of peers in the query order
  groups==N        number of latency groups
  peer:NAME=STATE  the named peer is alive, late, dead, left, evicted or unreachable

The active peers are the peers that this node gossips with directly. Each side of a partition
converges on its own, so use healthy or alive==N to detect one.

After loading or deleting data, wait for replicated on the same node. It compares content hashes,
and reports how many members it checked. It does not wait for members that are not active peers,
such as dead ones and most of a large network. To check one of those, compare the hash that
g2g data stat shows on both nodes.

Data divergence measures how much a peer's data signature differs from this node's, from 0 to 1.
Different data can have the same signature, so a low divergence does not prove replication.

Counts can be compared with >=, <=, ==, !=, > or <. Quote conditions so that the shell does not
interpret the operators.`

// NewWaitCommand returns the wait command.
func NewWaitCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "wait --for COND...",
		Short: "Wait until the network meets a condition",
		Long:  waitLong,
		Example: `  g2g wait --for joined
  g2g wait --for 'alive==4' --for converged --timeout 30s
  g2g wait --for replicated --timeout 5m
  g2g wait --any --for peer:node-b=dead --for peer:node-b=left`,
		Args: cli.ExactArgs(0),
	}

	texts := c.Flags().StringArray("for", nil, "condition to wait for (repeatable)")
	anyCondition := c.Flags().Bool("any", false, "succeed as soon as any condition is true")
	var timeout time.Duration
	cli.DurationFlag(c, &timeout, "timeout", 60*time.Second, "maximum time to wait")
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)
	cli.MustComplete(c, "for", completeCondition(a))

	c.RunE = func(c *cobra.Command, _ []string) error {
		if len(*texts) == 0 {
			return cli.WrongUsage("at least one --for condition is required", "try g2g wait --for joined")
		}
		if timeout <= 0 {
			return cli.WrongUsage("--timeout must be greater than zero", "try --timeout 30s")
		}

		w := api.Waiter{App: a, Any: *anyCondition}
		for _, text := range *texts {
			condition, err := api.ParseCondition(text)
			if err != nil {
				return err
			}
			w.Conditions = append(w.Conditions, condition)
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
func completeCondition(a *cli.App) cobra.CompletionFunc {
	return func(c *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		rest, isPeer := strings.CutPrefix(typed, api.SubjectPeer+":")
		if !isPeer {
			words := slices.Concat(api.Simple, []string{api.SubjectSignatures + "<", api.SubjectPeer + ":"}, cli.WithSuffix(api.Counted, ">="))
			return words, cobra.ShellCompDirectiveNoSpace | cobra.ShellCompDirectiveNoFileComp
		}
		if name, _, ok := strings.Cut(rest, "="); ok {
			return cli.WithPrefix(api.SubjectPeer+":"+name+"=", append(slices.Clone(api.States), api.Unreachable)), cobra.ShellCompDirectiveNoFileComp
		}
		return api.PeerCompletions(c.Context(), a, api.SubjectPeer+":", rest), cobra.ShellCompDirectiveNoSpace | cobra.ShellCompDirectiveNoFileComp
	}
}
