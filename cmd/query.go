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
		Short: "Ask the network by the fan-out",
		Long: `Asks this node, some peers of its query order, and through these their peers, and prints who answered, over how many
hops and after how long. NAME is what programs answer to, and nodes without an answer pass the question on; without
NAME every node says who it is. Exit code 5 says that no node has an answer.

An answer has at most 1 MiB, and 4 MiB are printed in all. Long answers need time on their way: give them a longer
--timeout. Older nodes take and give 4 KiB.

With --filter tag:KEY=VALUE only the nodes with that tag answer; all pass the question on.

With --map each node also says which peers it is connected to: -o json adds "links" and "components", the table says
in which part of the network each node is.`,
		Example: `  g2g query
  g2g query inventory --question apples --fanout 5 --timeout 5s
  g2g query load --filter tag:zone=eu
  g2g query --map -o json | jq '.components | length'`,
		Args: cli.ExactArgs(0, "NAME"),
	}
	var q adminpb.QueryRequest
	fanout := c.Flags().Int("fanout", 3, fmt.Sprintf("how many peers each node asks, 1 to %d", api.MaxFanout))
	var timeout time.Duration
	cli.DurationFlag(c, &timeout, "timeout", 2*time.Second, fmt.Sprintf("until the last answer, at most %s", api.MaxQueryTime))
	question := c.Flags().String("question", "", "what to ask, for NAME to make sense of, at most 64 KiB")
	c.Flags().BoolVar(&q.Links, "map", false, "add the connections between the nodes, and the parts that these make")
	tags := c.Flags().StringArrayP("filter", "f", nil, "tag:KEY=VALUE, all of them must fit: only nodes with these tags answer")
	f := cli.Output(c)
	cli.MustComplete(c, "filter", a.completeTagFilter)
	c.RunE = func(c *cobra.Command, args []string) error {
		switch {
		case *fanout < 1 || *fanout > api.MaxFanout:
			return cli.WrongUsage(fmt.Sprintf("--fanout %d is not 1 to %d", *fanout, api.MaxFanout), "")
		case timeout < time.Millisecond || timeout > api.MaxQueryTime:
			return cli.WrongUsage(fmt.Sprintf("--timeout %s is not 1ms to %s", timeout, api.MaxQueryTime), "")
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
			return nil, cli.WrongUsage(fmt.Sprintf("filter tag:%s has no value", key), "nodes compare it with their own: tag:"+key+"=VALUE")
		}
		if other, twice := tags[key]; twice && other != value {
			return nil, cli.WrongUsage(fmt.Sprintf("no node has both %s=%s and %s=%s", key, other, key, value), "")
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
		return &cli.Failure{
			Why:  fmt.Errorf("nobody%s answers to %q within %dms", withTags(q.GetTags()), q.GetName(), q.GetTimeoutMs()),
			Hint: "programs choose what they answer to; g2g query without a NAME asks who is there", Code: cli.ExitNobody,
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
	text := fmt.Sprintf("%s; asked %d from here: %d had it already, %d brought nothing, %d stood in for others",
		cli.Count(v.Answered(), "answer"), v.Asked, v.Seen, v.Failed, v.Instead)
	if v.LeftOut > 0 {
		text += fmt.Sprintf("; %s found no room", cli.Count(int(v.LeftOut), "answer"))
	}
	if v.Short > 0 {
		text += fmt.Sprintf("; %s took no question of more than 4 KiB", cli.Count(int(v.Short), "older peer"))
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
		return "no answer to that here"
	case v.Answer == nil:
		return "base64 " + v.Base64
	}
	return strings.TrimSuffix(*v.Answer, "\n") // as programs end what they print
}
