package query

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// printQuery prints the answers, and with summary the coverage too.
func printQuery(a *cli.App, v api.QueryView, o queryOptions) error {
	if o.format == cli.AsJSON && o.links || o.summary && o.format != cli.AsTable {
		return cli.WriteObject(a.Out, o.format, v, "", nil)
	}
	if err := answerListing(o.links).Write(a.Out, o.format, v.Answers); err != nil || !o.summary || len(v.Missed) == 0 {
		return err
	}
	fmt.Fprintln(a.Out)
	return missedListing.Write(a.Out, cli.AsTable, v.Missed)
}

// describeQuery summarizes a result in one line.
func describeQuery(v api.QueryView, q *adminpb.QueryRequest) string {
	parts := []string{cli.Count(v.Answered(), "answer")}
	if n := len(v.Errors()); n > 0 {
		parts[0] += fmt.Sprintf(" (%s)", cli.Count(n, "error"))
	}
	parts = append(parts, describeCoverage(v, q))
	if v.LeftOut > 0 {
		parts = append(parts, cli.Count(int(v.LeftOut), "answer")+" omitted because of the size limit")
	}
	if v.Short > 0 {
		parts = append(parts, fmt.Sprintf("skipped %s that cannot accept payloads over 4 KiB", cli.Count(int(v.Short), "older peer")))
	}
	if q.GetFanout() > 0 {
		parts = append(parts, fmt.Sprintf("queried %s directly (%d already had the query, %d failed, %d used as fallback)",
			cli.Count(int(v.Asked), "peer"), v.Seen, v.Failed, v.Instead))
	}
	if q.GetLinks() {
		parts = append(parts, cli.Count(len(v.Links), "link")+", "+cli.Count(len(v.Components), "component"))
	}
	return strings.Join(parts, "; ")
}

func describeCoverage(v api.QueryView, q *adminpb.QueryRequest) string {
	reached := "reached " + cli.Count(v.ReachedCount, "member")
	switch {
	case v.Coverage == api.Complete:
		return "complete: " + reached
	case v.MissedCount > 0:
		return fmt.Sprintf("partial: %s, missed %d: %s", reached, v.MissedCount, api.ListMissed(v.Missed))
	case v.Coverage == api.Partial:
		return "partial: " + reached
	case q.GetFanout() > 0:
		return "coverage unknown: --fanout samples the network"
	}
	return "coverage unknown: this node is isolated or some nodes run an older version of g2g"
}

// queryError returns the error for a result that was printed, if it is a failure.
func queryError(v api.QueryView, requireAll bool) error {
	failed := v.Errors()
	switch {
	case v.Busy:
		return &cli.Failure{
			Why:  errors.New("the result is partial because nodes are busy with other queries"),
			Hint: "try again, or increase --timeout", Code: cli.ExitFailed,
		}
	case !requireAll:
		return nil
	case v.Coverage == api.Partial:
		return &cli.Failure{Why: errors.New("the result is partial"), Code: cli.ExitUnreachable}
	case v.Coverage != api.Complete:
		return &cli.Failure{Why: errors.New("cannot confirm that every member was reached"), Code: cli.ExitUnreachable}
	case len(failed) > 0:
		return &cli.Failure{Why: fmt.Errorf("the handler failed on %s", cli.ListFirst(failed)), Code: cli.ExitFailed}
	}
	return nil
}

// noAnswers returns the error for a query that no node answered.
func noAnswers(v api.QueryView, q *adminpb.QueryRequest) error {
	what, tags, hint := "the query", "", "run g2g peers to check the peers' states and tags"
	if q.GetName() != "" {
		what = fmt.Sprintf("query %q", q.GetName())
		hint = "check that a node has a handler for this query; run g2g query without NAME to see which nodes respond"
	}
	if len(q.GetTags()) > 0 {
		tags = " with " + cli.List(pki.TagList(q.GetTags()))
	}
	if v.Coverage == api.Partial {
		hint = "the result is " + describeCoverage(v, q)
	}
	return &cli.Failure{
		Why: fmt.Errorf("no node%s answered %s within %dms", tags, what, q.GetTimeoutMs()), Hint: hint, Code: cli.ExitNobody,
	}
}

var missedListing = cli.Listing[api.MemberView]{
	Columns: []cli.Column[api.MemberView]{
		{Title: "MISSED", Cell: func(m api.MemberView) string { return m.Name }},
		{Title: "REASON", Cell: func(m api.MemberView) string { return m.Reason }},
		{Title: "ID", Cell: func(m api.MemberView) string { return cli.ShortID(m.ID) }},
	},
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
	return strings.TrimSuffix(*v.Answer, "\n") // programs end their output with a newline
}
