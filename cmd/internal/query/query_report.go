package query

import (
	"bufio"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// printQuery prints the answers. With --summary, it also prints the members without a successful answer.
func printQuery(a *cli.App, v api.QueryView, o queryOptions) error {
	switch {
	case o.format == asText:
		return printText(a, v.Answers)
	case o.links && o.format == cli.AsJSON, o.summary && !cli.IsTable(o.format):
		return cli.WriteObject(a.Out, o.format, v, "", nil)
	}
	absent := slices.Concat(v.Unanswered, otherMissed(v))
	if err := answerListing(o.links).Write(a.Out, o.format, v.Answers); err != nil {
		return err
	}
	if !o.summary || len(absent) == 0 {
		return nil
	}
	fmt.Fprintln(a.Out)
	return missedListing.Write(a.Out, cli.AsTable, absent)
}

// printText prints each line of each answer after the member's name, in the order of the names.
// Errors go to standard error, so that a script cannot take one for an answer.
func printText(a *cli.App, answers []api.AnswerView) error {
	slices.SortStableFunc(answers, func(a, b api.AnswerView) int { return strings.Compare(a.Name, b.Name) })
	for _, answer := range answers {
		w := bufio.NewWriter(a.Out)
		if answer.Error != "" || answer.Unknown {
			w.Reset(a.Err)
		}
		for line := range strings.SplitSeq(answerText(answer), "\n") {
			fmt.Fprintln(w, cli.Printable(answer.Name+": "+line))
		}
		if err := w.Flush(); err != nil {
			return err
		}
	}
	return nil
}

// otherMissed returns the missed members that are not known to match the query.
func otherMissed(v api.QueryView) []api.MemberView {
	matches := map[string]bool{}
	for _, m := range v.Unanswered {
		matches[m.ID] = true
	}
	return cli.Matching(v.Missed, func(m api.MemberView) bool { return !matches[m.ID] })
}

// describeQuery summarizes a result in one line.
func describeQuery(v api.QueryView, q *adminpb.QueryRequest) string {
	parts := append([]string{describeCount(v)}, describeUnanswered(v)...)
	if !v.Counted || v.Coverage == api.Unknown || v.Truncated || len(otherMissed(v)) > 0 {
		parts = append(parts, describeCoverage(v, q))
	}
	if v.LeftOut > 0 {
		parts = append(parts, health.Count(int(v.LeftOut), "answer")+" omitted because of the size limit")
	}
	if q.GetFanout() > 0 {
		parts = append(parts, fmt.Sprintf("queried %s directly (%d already had the query, %d failed, %d used as fallback)",
			health.Count(int(v.Asked), "peer"), v.Seen, v.Failed, v.Instead))
	}
	if q.GetLinks() {
		parts = append(parts, health.Count(len(v.Links), "link")+", "+health.Count(len(v.Components), "component"))
	}
	return strings.Join(parts, "; ")
}

// describeCount returns the clause that counts the answers, out of the matching members if the node counted those.
// An error is an answer too, although the node lists its member as unanswered.
func describeCount(v api.QueryView) string {
	failed := len(v.Errors())
	answered := "answered"
	if failed > 0 {
		answered += fmt.Sprintf(", %d with an error", failed)
	}

	switch {
	case v.MatchingCount != nil:
		return fmt.Sprintf("%d of %s %s", v.Answered(), health.Count(*v.MatchingCount, "matching member"), answered)
	case v.Counted:
		return fmt.Sprintf("%d of at least %s %s, but this node cannot tell whether more match", v.Answered(),
			health.Count(v.Succeeded()+v.UnansweredCount, "matching member"), answered)
	case failed > 0:
		return fmt.Sprintf("%s (%s)", health.Count(v.Answered(), "answer"), health.Count(failed, "error"))
	}
	return health.Count(v.Answered(), "answer")
}

// gone is the reason for the stopped members that do not fail the query. The summary names them apart from those that do.
const gone = "gone"

// reasonFormats holds the singular and the plural format for each reason why members did not answer.
var reasonFormats = map[string][2]string{
	fanout.NoHandler.String():     {"%s has no handler", "%s have no handler"},
	fanout.HandlerFailed.String(): {"the handler failed on %s", "the handler failed on %s"},
	fanout.Refused.String():       {"%s refused the query", "%s refused the query"},
	fanout.Timeout.String():       {"%s timed out", "%s timed out"},
	fanout.Dead.String():          {"%s is dead or stopped", "%s are dead or stopped"},
	gone:                          {"%s is gone and not required", "%s are gone and not required"},
	fanout.Unreachable.String():   {"%s is unreachable", "%s are unreachable"},
}

// describeUnanswered returns a clause for each reason why matching members did not answer.
func describeUnanswered(v api.QueryView) (clauses []string) {
	names := map[string][]string{}
	for _, m := range v.Unanswered {
		reason := m.Reason
		if m.Excused && wasMissed(m) {
			reason = gone
		}
		names[reason] = append(names[reason], m.Name)
	}
	for _, reason := range cli.KeysOf(names) {
		list := cli.ListFirst(names[reason])
		if formats, ok := reasonFormats[reason]; ok {
			clauses = append(clauses, fmt.Sprintf(formats[min(len(names[reason]), 2)-1], list))
		} else {
			clauses = append(clauses, fmt.Sprintf("no answer from %s (%s)", list, reason))
		}
	}
	return clauses
}

// describeCoverage returns the clause that says whether the query reached every member.
func describeCoverage(v api.QueryView, q *adminpb.QueryRequest) string {
	reached := "reached " + health.Count(v.ReachedCount, "member")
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
	return "coverage unknown: this node may be isolated"
}

var missedListing = cli.Listing[api.MemberView]{
	Columns: []cli.Column[api.MemberView]{
		{Title: "UNSUCCESSFUL", Cell: func(m api.MemberView) string { return m.Name }},
		{Title: "REASON", Cell: func(m api.MemberView) string { return m.Reason }},
		{Title: "ID", Spare: 1, Cell: func(m api.MemberView) string { return cli.ShortID(m.ID) }},
	},
}

// answerListing returns the table of answers. With links, it adds the columns of --map.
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
	l.Columns = append(l.Columns, cli.Column[api.AnswerView]{Title: "ID", Spare: 1, Cell: func(v api.AnswerView) string { return cli.ShortID(v.ID) }})
	return l
}

// answerText returns a member's answer as text, in base64 if it is binary, or says why there is none.
func answerText(v api.AnswerView) string {
	switch {
	case v.Error != "":
		return "error: " + plainLines(v.Error)
	case v.Unknown:
		return "no handler for this query"
	case v.Answer == nil:
		return "base64 " + v.Base64
	}
	return plainLines(*v.Answer)
}

// plainLines returns a program's output without its final line break, and with LF for the CRLF of Windows.
func plainLines(output string) string {
	return strings.TrimSuffix(strings.ReplaceAll(output, "\r\n", "\n"), "\n")
}
