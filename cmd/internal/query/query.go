// Package query implements g2g query and broadcast, which send a message to the members through the
// running node. It runs no handlers; package serve does.
package query

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/complete"
	"github.com/g2g-net/g2g/cmd/internal/peerfilter"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

const queryHelp = `Runs a query on every server-mode member, including this node. The command prints each answer with
the responding node, the hop count and the elapsed time. Exits with status 5 if no node answers.

NAME selects the query handler. Nodes that have no handler for NAME do not answer. If you omit
NAME, every node responds with its identity. With --filter tag:KEY=VALUE, only nodes that have all
the given tags answer.

The command reports the coverage of the result on standard error:

  complete  every member that is not dead processed the query
  partial   some members were missed, and are named, or some answers were too large
  unknown   members may be missing, for example because the query used --fanout or started on an
            isolated node

By default, the exit status is 0 even if the result is partial or a handler failed, unless nodes
were too busy to finish the query (status 1). With --require-all, the command exits with status 3
if the result is not complete, or 1 if a handler failed. It prints the answers in either case.

With --summary, -o json and -o jsonl print one object that holds the answers, the coverage and the
members that were reached and missed. The table is followed by a list of the missed members.

With --fanout, the query samples the network: each node forwards it to that many peers.

Every query is signed, so that a handler with a "from" list can check who sent it.

Answers are limited to 1 MiB each and 4 MiB in total. Increase --timeout if you expect large
answers.

With --map, each node also reports which peers it is connected to. The table then shows the
connected component that each responding node belongs to, and -o json prints the same object as
with --summary, with the "links" and "components" keys filled in.`

// queryOptions are the flags that control the output and the exit code.
type queryOptions struct {
	format                     string
	links, summary, requireAll bool
}

// NewQueryCommand returns the query command.
func NewQueryCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "query [NAME]",
		Short: "Send a query across the network and collect the answers",
		Long:  queryHelp,
		Example: `  g2g query
  g2g query inventory --question apples --require-all --timeout 5s
  g2g query load --filter tag:zone=eu
  g2g query --summary -o json | jq -r '.missed[].name'
  g2g query --map -o json | jq '.components | length'`,
		Args: cli.ExactArgs(0, "NAME"),
	}
	var q adminpb.QueryRequest
	var o queryOptions
	fanout := c.Flags().Int("fanout", 0,
		fmt.Sprintf("sample the network: each node forwards the query to this many peers (1 to %d)", api.MaxFanout))
	c.Flags().BoolVar(&o.requireAll, "require-all", false, "fail unless every member is reached and no handler fails")
	c.Flags().BoolVar(&o.summary, "summary", false, "also print the coverage and the missed members on standard output")
	c.Flags().BoolVar(&q.Signed, "signed", false,
		"keep the signature even through nodes that cannot check it; they do not answer")
	var timeout time.Duration
	cli.DurationFlag(c, &timeout, "timeout", 2*time.Second,
		fmt.Sprintf("how long to wait for answers (at most %s)", api.MaxQueryTime))
	question := c.Flags().String("question", "", "payload to pass to the query handler (at most 64 KiB)")
	c.Flags().BoolVar(&o.links, "map", false, "also report the connections between nodes and the connected components")
	tags := c.Flags().StringArrayP("filter", "f", nil,
		"request answers only from nodes that match tag:KEY=VALUE (repeatable)")
	f := cli.Output(c)
	cli.MustComplete(c, "filter", complete.TagFilter(a))
	c.RunE = func(c *cobra.Command, args []string) error {
		switch {
		case o.requireAll && c.Flags().Changed("fanout"):
			return cli.WrongUsage("--require-all cannot be used with --fanout", "omit --fanout to query every member")
		case o.summary && f.Value == cli.AsName:
			return cli.WrongUsage("--summary cannot be used with -o name", "")
		case c.Flags().Changed("fanout") && (*fanout < 1 || *fanout > api.MaxFanout):
			return cli.WrongUsage(fmt.Sprintf("invalid --fanout %d: must be between 1 and %d", *fanout, api.MaxFanout), "")
		case timeout < time.Millisecond || timeout > api.MaxQueryTime:
			return cli.WrongUsage(fmt.Sprintf("invalid --timeout %s: must be between 1ms and %s", timeout,
				api.MaxQueryTime), "")
		}
		filters, err := peerfilter.ParseTags(*tags)
		if err != nil {
			return err
		}
		if q.Tags, err = exactTags(filters); err != nil {
			return err
		}
		if len(args) == 1 {
			q.Name = args[0]
		}
		q.Question, q.Fanout, q.TimeoutMs = []byte(*question), uint32(*fanout), timeout.Milliseconds() //nolint:gosec // checked above
		q.Links, o.format = o.links, f.Value
		return query(c.Context(), a, &q, o)
	}
	return c
}

// exactTags returns the tags that a node must have to match the filters.
func exactTags(filters []peerfilter.Filter) (map[string]string, error) {
	tags := map[string]string{}
	for _, f := range filters {
		if f.Key == peerfilter.RoleKey {
			return nil, cli.WrongUsage("a query cannot select by role, because each node decides itself whether it matches",
				"list the members that hold it with g2g peers --all --filter role:"+f.Value)
		}
		key, value, ok := strings.Cut(f.Value, "=")
		if !ok {
			return nil, cli.WrongUsage(fmt.Sprintf("filter tag:%s has no value", key),
				"query filters require an exact value, as in tag:"+key+"=VALUE")
		}
		if other, twice := tags[key]; twice && other != value {
			return nil, cli.WrongUsage(fmt.Sprintf("conflicting filters: a node cannot have both %s=%s and %s=%s", key, other,
				key, value), "")
		}
		tags[key] = value
	}
	return tags, nil
}

func query(ctx context.Context, a *cli.App, q *adminpb.QueryRequest, o queryOptions) error {
	var v api.QueryView
	err := api.Call(ctx, a, func(node *api.Client) (err error) {
		if v, err = node.Query(ctx, q); err == nil && o.requireAll {
			warnOfLoss(ctx, a, node)
		}
		return err
	})
	if err != nil {
		return err
	}
	if o.links {
		buildGraph(&v)
	}
	if v.Answered() > 0 || o.summary {
		if err := printQuery(a, v, o); err != nil {
			return err
		}
	}
	if v.Answered() == 0 && !v.Busy && (!o.requireAll || v.Coverage == api.Complete) {
		return noAnswers(v, q)
	}
	a.Note("%s", describeQuery(v, q))
	return queryError(v, o.requireAll)
}

// warnOfLoss warns if the node has lost members, because a complete result does not include them.
func warnOfLoss(ctx context.Context, a *cli.App, node *api.Client) {
	p, _ := node.Picture(ctx) // only for the warning
	for _, f := range p.Self.Status.Findings {
		if f.Kind == health.Partitioned || f.Kind == health.Outage {
			a.Warn("--require-all covers only live members, and %s", f.Message)
		}
	}
}
