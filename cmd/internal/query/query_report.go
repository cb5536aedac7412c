package query

import (
	"bufio"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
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
	return api.Matching(v.Missed, func(m api.MemberView) bool { return !matches[m.ID] })
}

// whyTooLate says why the answers of members that may match the query came too late for it. It returns "" if none did.
func whyTooLate(v api.QueryView) string {
	absent := v.Missed
	if v.MatchingCount != nil {
		absent = v.Unanswered
	}
	has := func(reason fanout.Reason) bool {
		return slices.ContainsFunc(absent, func(m api.MemberView) bool { return m.Reason == reason.String() })
	}
	// A relay that hangs or stops after its early answers counts as reached, so only the members behind it are named, if any.
	unnamedLoss := v.MatchingCount == nil && v.Coverage == api.Partial && v.MissedCount == 0 && v.LeftOut == 0
	lostRelay := v.Failed > 0 && (unnamedLoss || has(fanout.NotRelayed))
	switch {
	case has(fanout.Timeout):
		return "the query ran out of time"
	case lostRelay, has(fanout.Lost):
		return "some answers did not arrive in time"
	}
	return ""
}

// describeQuery summarizes a result in one line.
func describeQuery(v api.QueryView, q *adminpb.QueryRequest) string {
	parts := append([]string{describeCount(v)}, describeUnanswered(v)...)
	unnamedLoss := v.Coverage == api.Partial && v.MissedCount == 0
	if !v.Counted || v.Coverage == api.Unknown || unnamedLoss || len(otherMissed(v)) > 0 {
		parts = append(parts, describeCoverage(v, q))
	}
	if v.LeftOut > 0 {
		parts = append(parts, cli.Count(int(v.LeftOut), "answer")+" omitted because of the size limit")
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
		return fmt.Sprintf("%d of %s %s", v.Answered(), cli.Count(*v.MatchingCount, "matching member"), answered)
	case v.Counted:
		return fmt.Sprintf("%d of at least %s %s, but this node cannot tell whether more match", v.Answered(),
			cli.Count(v.Succeeded()+v.UnansweredCount, "matching member"), answered)
	case failed > 0:
		return fmt.Sprintf("%s (%s)", cli.Count(v.Answered(), "answer"), cli.Count(failed, "error"))
	}
	return cli.Count(v.Answered(), "answer")
}

// reasonFormats holds the singular and the plural format for each reason why members did not answer.
var reasonFormats = map[string][2]string{
	fanout.NoHandler.String():     {"%s has no handler", "%s have no handler"},
	fanout.HandlerFailed.String(): {"the handler failed on %s", "the handler failed on %s"},
	fanout.Refused.String():       {"%s refused the query", "%s refused the query"},
	fanout.Timeout.String():       {"%s timed out", "%s timed out"},
	fanout.Dead.String():          {"%s is dead or stopped", "%s are dead or stopped"},
	fanout.Unreachable.String():   {"%s is unreachable", "%s are unreachable"},
}

// describeUnanswered returns a clause for each reason why matching members did not answer.
func describeUnanswered(v api.QueryView) (clauses []string) {
	names := map[string][]string{}
	for _, m := range v.Unanswered {
		names[m.Reason] = append(names[m.Reason], m.Name)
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

// unansweredCode returns the exit status for --require-answers.
func unansweredCode(v api.QueryView) int {
	// With these reasons, the member received the query. Any other reason means that it was not reached.
	reachedReasons := []string{fanout.NoHandler.String(), fanout.HandlerFailed.String(), fanout.Refused.String()}
	missed := func(m api.MemberView) bool { return !slices.Contains(reachedReasons, m.Reason) }
	switch {
	case v.Busy && v.UnansweredCount > 0:
		return cli.ExitFailed
	case v.MatchingCount == nil || v.UnansweredCount > len(v.Unanswered) || slices.ContainsFunc(v.Unanswered, missed):
		return cli.ExitUnreachable
	case v.UnansweredCount > 0:
		return cli.ExitFailed
	}
	return cli.ExitDone
}

// describeCoverage returns the clause that says whether the query reached every member.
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
	return "coverage unknown: this node may be isolated"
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
func noAnswers(v api.QueryView, q *adminpb.QueryRequest) *cli.Failure {
	what := "the query"
	tags := ""
	hint := "run g2g peers --all to check the members' states and tags"
	if q.GetName() != "" {
		what = fmt.Sprintf("query %q", q.GetName())
	}
	if len(q.GetTags()) > 0 {
		tags = " with " + cli.List(pki.TagList(q.GetTags()))
	}

	cause := fmt.Sprintf(" within %dms", q.GetTimeoutMs())
	switch {
	case v.UnansweredCount > 0:
		cause = ": " + strings.Join(describeUnanswered(v), "; ")
	case v.MatchingCount != nil:
		cause = ": no server-mode member matches the filter"
	}

	anyUnanswered := func(reason fanout.Reason) bool {
		return slices.ContainsFunc(v.Unanswered, func(m api.MemberView) bool { return m.Reason == reason.String() })
	}
	mayBeMisspelled := !v.Counted && q.GetName() != "" && v.Coverage != api.Partial
	coverageUnknown := v.Counted && v.Coverage == api.Unknown
	switch {
	case anyUnanswered(fanout.Timeout):
		hint = "if the handler needs more time, increase --timeout"
	case anyUnanswered(fanout.NoHandler) || mayBeMisspelled:
		hint = "check the spelling of the query's name; g2g handler lists a node's handlers"
	case len(otherMissed(v)) > 0 || coverageUnknown:
		hint = describeCoverage(v, q)
	}

	return &cli.Failure{Why: fmt.Errorf("no node%s answered %s%s", tags, what, cause), Hint: hint, Code: cli.ExitNobody}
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
