package cmd

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

func (a *app) queryCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "query [NAME]",
		Short: "Send a query across the network and collect the answers",
		Long: `Runs a query on this node and sends it to several peers, which forward it to their own peers. The
command prints each answer with the responding node, the hop count and the elapsed time. Results
can be incomplete if nodes are slow, busy or unreachable. Exits with status 5 if no node answers.

NAME selects the query handler. Nodes that have no handler for NAME still forward the query. If
you omit NAME, every node responds with its identity. With --filter tag:KEY=VALUE, only nodes that
have all the given tags answer, but every node still forwards the query.

Answers are limited to 1 MiB each and 4 MiB in total. Increase --timeout if you expect large
answers. Peers that run an older version of g2g, without support for large queries, limit payloads
and answers to 4 KiB.

With --map, each node also reports which peers it is connected to. The table then shows the
connected component that each responding node belongs to, and -o json adds the "links" and
"components" keys.`,
		Example: `  g2g query
  g2g query inventory --question apples --fanout 5 --timeout 5s
  g2g query load --filter tag:zone=eu
  g2g query --map -o json | jq '.components | length'`,
		Args: cli.ExactArgs(0, "NAME"),
	}
	var q adminpb.QueryRequest
	fanout := c.Flags().Int("fanout", 3,
		fmt.Sprintf("number of peers that each node forwards the query to (1 to %d)", api.MaxFanout))
	var timeout time.Duration
	cli.DurationFlag(c, &timeout, "timeout", 2*time.Second,
		fmt.Sprintf("how long to wait for answers (at most %s)", api.MaxQueryTime))
	question := c.Flags().String("question", "", "payload to pass to the query handler (at most 64 KiB)")
	c.Flags().BoolVar(&q.Links, "map", false, "also report the connections between nodes and the connected components")
	tags := c.Flags().StringArrayP("filter", "f", nil,
		"request answers only from nodes that match tag:KEY=VALUE (repeatable)")
	f := cli.Output(c)
	cli.MustComplete(c, "filter", a.completeTagFilter)
	c.RunE = func(c *cobra.Command, args []string) error {
		switch {
		case *fanout < 1 || *fanout > api.MaxFanout:
			return cli.WrongUsage(fmt.Sprintf("invalid --fanout %d: must be between 1 and %d", *fanout, api.MaxFanout), "")
		case timeout < time.Millisecond || timeout > api.MaxQueryTime:
			return cli.WrongUsage(fmt.Sprintf("invalid --timeout %s: must be between 1ms and %s", timeout,
				api.MaxQueryTime), "")
		}
		filters, err := parseTagFilters(*tags)
		if err != nil {
			return err
		}
		if q.Tags, err = exactTags(filters); err != nil {
			return err
		}
		if len(args) == 1 {
			q.Name = args[0]
		}
		q.Question, q.Fanout, q.TimeoutMs = []byte(*question), uint32(*fanout), timeout.Milliseconds()
		return a.query(c, &q, f.Value)
	}
	return c
}

// exactTags are the tags that filters name, for nodes to compare with their own.
func exactTags(filters []filter) (map[string]string, error) {
	tags := map[string]string{}
	for _, f := range filters {
		key, value, ok := strings.Cut(f.value, "=")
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

func (a *app) query(c *cobra.Command, q *adminpb.QueryRequest, f string) error {
	var v api.QueryView
	err := a.ask(c.Context(), func(node *api.Client) (err error) {
		v, err = node.Query(c.Context(), q)
		return err
	})
	if err != nil {
		return err
	}
	if v.Answered() == 0 {
		what, hint := "the query", "run g2g peers to check the peers' states and tags"
		if q.GetName() != "" {
			what = fmt.Sprintf("query %q", q.GetName())
			hint = "check that a node has a handler for this query; run g2g query without NAME to see which nodes respond"
		}
		return &cli.Failure{
			Why:  fmt.Errorf("no node%s answered %s within %dms", withTags(q.GetTags()), what, q.GetTimeoutMs()),
			Hint: hint,
			Code: cli.ExitNobody,
		}
	}
	if q.GetLinks() {
		chartQuery(&v)
	}
	if f == cli.AsJSON && q.GetLinks() {
		err = cli.WriteJSON(a.Out, v)
	} else {
		err = answerListing(q.GetLinks()).Write(a.Out, f, v.Answers)
	}
	return errors.Join(err, a.tellQuery(v, q.GetLinks()))
}

func withTags(tags map[string]string) string {
	if len(tags) == 0 {
		return ""
	}
	return " with " + cli.List(pki.TagList(tags))
}

// tellQuery says on stderr how it went.
func (a *app) tellQuery(v api.QueryView, links bool) error {
	text := fmt.Sprintf("%s; queried %s directly (%d already had the query, %d failed, %d used as fallback)",
		cli.Count(v.Answered(), "answer"), cli.Count(int(v.Asked), "peer"), v.Seen, v.Failed, v.Instead)
	if v.LeftOut > 0 {
		text += fmt.Sprintf("; %s omitted because of the size limit", cli.Count(int(v.LeftOut), "answer"))
	}
	if v.Short > 0 {
		text += fmt.Sprintf("; skipped %s that cannot accept payloads over 4 KiB", cli.Count(int(v.Short), "older peer"))
	}
	if links {
		text += fmt.Sprintf("; %s, %s", cli.Count(len(v.Links), "link"), cli.Count(len(v.Components), "component"))
	}
	a.Note("%s", text)
	return nil
}

func answerListing(links bool) cli.Listing[api.AnswerView] {
	l := cli.Listing[api.AnswerView]{
		Name: func(v api.AnswerView) string { return v.Name },
		Columns: []cli.Column[api.AnswerView]{
			{Title: "NAME", Cell: func(v api.AnswerView) string { return v.Name }},
			{Title: "HOPS", Cell: func(v api.AnswerView) string { return strconv.Itoa(int(v.Hops)) }},
			{Title: "ELAPSED", Cell: func(v api.AnswerView) string { return cli.Fractional(v.ElapsedMS) }},
			{Title: "ANSWER", Cell: answerText},
		},
	}
	if links {
		l.Columns = append(l.Columns, cli.Column[api.AnswerView]{Title: "LINKS", Cell: func(v api.AnswerView) string { return strconv.Itoa(len(v.Links)) }},
			cli.Column[api.AnswerView]{Title: "COMPONENT", Cell: func(v api.AnswerView) string { return strconv.Itoa(v.Component) }})
	}
	l.Columns = append(l.Columns, cli.Column[api.AnswerView]{Title: "ID", Cell: func(v api.AnswerView) string { return cli.ShortID(v.ID) }})
	return l
}

func answerText(v api.AnswerView) string {
	switch {
	case v.Error != "":
		return "error: " + v.Error
	case v.Unknown:
		return "no handler for this query"
	case v.Answer == nil:
		return "base64 " + v.Base64
	}
	return strings.TrimSuffix(*v.Answer, "\n") // as programs end what they print
}
