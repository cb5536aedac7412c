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
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/proto/adminpb"
)

const queryHelp = `Runs the handler NAME on every server-mode member, including this node, and prints the answers. With
--filter tag:KEY=VALUE, only the members that have all the given tags run it. If you omit NAME,
every node responds with its identity. With -o text, each line of each answer is printed as
"name: line", and errors go to standard error.

A summary on standard error says how many of the matching members answered, and names those without
a successful answer. With --summary, -o json and -o jsonl print one object that holds the answers and
these members, and the table is followed by a full list of them.

The answers are printed whatever the exit status. That is 3 if a matching member is dead or was
missed, and otherwise 1 if a handler failed or refused the query, or if nodes were too busy. It is 5
if no member has the handler and the tags. Run "g2g forget" for a dead server that will not return.

No answer is due from a member that has no handler or has left, or from a dead member that joined
with a standing token. With --require-answers, these fail the query too. A sample with --fanout
succeeds if any node answers.

If this node hangs or stops, the command prints the answers so far and exits with status 3, or with
130 if you interrupt it.

Every query is signed, so that a handler with an "allow" list can check who sent it.

Answers are limited to 1 MiB each and 4 MiB in total. Increase --timeout if you expect large
answers.

With --map, the table shows the connected component of each responding node, and -o json prints the
same object as with --summary, with the "links" and "components" keys filled in.`

// asText is the format that prints each line of an answer after the member's name.
const asText = "text"

// queryOptions are the flags that control the output and the exit code.
type queryOptions struct {
	format                         string
	links, summary, requireAnswers bool
}

// NewQueryCommand returns the query command.
func NewQueryCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "query [NAME]",
		Short: "Send a query across the network and collect the answers",
		Long:  queryHelp,
		Example: `  g2g query
  g2g query disk --filter tag:tier=web -o text
  g2g query inventory --question - --timeout 5s <order.txt
  g2g query --summary -o json | jq -r '.unanswered[].name'
  g2g query --map -o json | jq '.components | length'`,
		Args: cli.ExactArgs(0, "NAME"),
	}

	var q adminpb.QueryRequest
	var o queryOptions
	sample := c.Flags().Int("fanout", 0,
		fmt.Sprintf("sample the network: each node forwards the query to this many peers (1 to %d)", fanout.MaxFanout))
	c.Flags().BoolVar(&o.requireAnswers, "require-answers", false, "also fail if a matching member has no handler or has stopped")
	c.Flags().BoolVar(&o.summary, "summary", false, "also print the members without a successful answer on standard output")
	var timeout time.Duration
	cli.DurationFlag(c, &timeout, "timeout", fanout.DefaultBudget,
		fmt.Sprintf("how long to wait for answers (at most %s)", fanout.MaxBudget))
	question := c.Flags().String("question", "", "payload for the query handler (at most 64 KiB together with the filters), or - to read standard input")
	c.Flags().BoolVar(&o.links, "map", false, "also report the connections between nodes and the connected components")
	tags := c.Flags().StringArrayP("filter", "f", nil,
		"request answers only from nodes that match tag:KEY=VALUE (repeatable)")
	f := cli.Output(c, cli.AsTable, asText, cli.AsJSON, cli.AsLines, cli.AsName)
	cli.MustComplete(c, "filter", api.CompleteTagFilter(a))

	c.RunE = func(c *cobra.Command, args []string) (err error) {
		switch {
		case o.requireAnswers && c.Flags().Changed("fanout"):
			return cli.WrongUsage("--require-answers cannot be used with --fanout", "omit --fanout to query every member")
		case o.requireAnswers && len(args) > 0 && args[0] == "":
			return cli.WrongUsage("NAME is empty", "to ask every node for its identity, omit it")
		case o.summary && (f.Value == cli.AsName || f.Value == asText):
			return cli.WrongUsage("--summary cannot be used with -o "+f.Value, "")
		case c.Flags().Changed("fanout") && (*sample < 1 || *sample > fanout.MaxFanout):
			return cli.WrongUsage(fmt.Sprintf("invalid --fanout %d: must be between 1 and %d", *sample, fanout.MaxFanout), "")
		case timeout < time.Millisecond || timeout > fanout.MaxBudget:
			return cli.WrongUsage(fmt.Sprintf("invalid --timeout %s: must be between 1ms and %s", timeout, fanout.MaxBudget), "")
		}

		if q.Tags, err = exactTags(*tags); err != nil {
			return err
		}
		if q.Question, err = readPayload(c.Context(), a, *question, fanout.MaxQuestion); err != nil {
			return err
		}

		q.Name = cli.FirstArg(args)
		q.Fanout = uint32(*sample) //nolint:gosec // checked above
		q.TimeoutMs = timeout.Milliseconds()
		q.Links = o.links
		q.Matching = *sample == 0
		o.format = f.Value
		return api.Call(c.Context(), a, func(node *api.Client) error { return query(c.Context(), a, node, &q, o) })
	}
	return c
}

// readPayload returns the argument, or standard input if the argument is "-".
func readPayload(ctx context.Context, a *cli.App, argument string, limit int64) ([]byte, error) {
	if argument != "-" {
		return []byte(argument), nil
	}
	text, err := cli.ReadAll(ctx, a.In, "payload", limit)
	if int64(len(text)) > limit {
		return nil, cli.WrongUsage(fmt.Sprintf("payload is too large: standard input has more than %d bytes", limit), "")
	}
	return []byte(text), err
}

// exactTags returns the tags that a node must have to match the filters.
func exactTags(texts []string) (map[string]string, error) {
	filters, err := api.ParseTagFilters(texts)
	if err != nil {
		return nil, err
	}
	tags := map[string]string{}
	for _, f := range filters {
		if f.Key == api.RoleFilterKey {
			return nil, cli.WrongUsage("a query cannot select by role, because each node decides itself whether it matches",
				"list the members that hold it with g2g peers --all --filter role:"+f.Value)
		}
		key, value, ok := strings.Cut(f.Value, "=")
		if !ok {
			return nil, cli.WrongUsage(fmt.Sprintf("filter tag:%s has no value", key),
				"query filters require an exact value, as in tag:"+key+"=VALUE")
		}
		if other, repeated := tags[key]; repeated && other != value {
			return nil, cli.WrongUsage(fmt.Sprintf("conflicting filters: a node cannot have both %s=%s and %s=%s", key, other,
				key, value), "")
		}
		tags[key] = value
	}
	return tags, nil
}

// query runs q, prints the result, and returns an error if it does not meet the options.
func query(ctx context.Context, a *cli.App, node *api.Client, q *adminpb.QueryRequest, o queryOptions) error {
	v, err := awaitAnswers(ctx, a, node, q, o.format)
	if v.CutOff {
		return reportCutOff(a, v, o, err)
	}
	if err != nil {
		return err
	}

	if o.requireAnswers { // which excuses no one
		for i := range v.Unanswered {
			v.Unanswered[i].Excused = false
		}
	}
	if o.links {
		buildGraph(&v)
	}
	if v.Answered() > 0 || o.summary {
		if err := printQuery(a, v, o); err != nil {
			return err
		}
	}

	if err := queryError(v, q, o.requireAnswers); err != nil {
		return err
	}
	a.Note("%s", describeQuery(v, q))
	return nil
}

// awaitAnswers sends q, and shows the elapsed time if a person is watching.
func awaitAnswers(ctx context.Context, a *cli.App, node *api.Client, q *adminpb.QueryRequest, format string) (api.QueryView, error) {
	if a.Live && format != cli.AsJSON && format != cli.AsLines {
		defer a.Progress("waiting up to " + cli.Milliseconds(q.GetTimeoutMs()) + " for answers").End()
	}
	return node.Query(ctx, q)
}
