package query

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// queryError returns the error for a result, or nil if the query has succeeded.
func queryError(v api.QueryView, q *adminpb.QueryRequest, requireAnswers bool) error {
	code := cli.ExitDone // a sample is expected to have gaps
	if requireAnswers {
		code = strictCode(v)
	} else if q.GetFanout() == 0 {
		code = defaultCode(v)
	}

	switch {
	case v.Busy:
		return &cli.Failure{
			Why:  fmt.Errorf("nodes are busy with other queries: %s", describeQuery(v, q)),
			Hint: "try again, or increase --timeout", Code: cli.ExitFailed,
		}
	case v.Answered() == 0:
		failure := noAnswers(v, q)
		if code == cli.ExitUnreachable {
			failure.Code = code // the members are down, so do not report that none matches
		}
		return failure
	case code == cli.ExitDone:
		return nil
	}
	return &cli.Failure{Why: errors.New(describeQuery(v, q)), Hint: failureHint(v, requireAnswers), Code: code}
}

// defaultCode returns the exit status of a query for every member, which does not count the excused ones.
func defaultCode(v api.QueryView) int {
	if strictCode(v) == cli.ExitDone {
		return cli.ExitDone // every matching member has answered, so it does not matter what else was lost
	}

	overdue := func(m api.MemberView) bool { return wasMissed(m) && !m.Excused }
	listsCutShort := v.UnansweredCount > len(v.Unanswered) || v.MissedCount > len(v.Missed)
	mayLackMembers := v.Truncated || v.Coverage == api.Unknown || listsCutShort
	switch {
	case mayLackMembers || slices.ContainsFunc(slices.Concat(v.Unanswered, v.Missed), overdue):
		return cli.ExitUnreachable
	case len(v.Errors()) > 0:
		return cli.ExitFailed
	}
	return cli.ExitDone
}

// strictCode returns the exit status for --require-answers.
func strictCode(v api.QueryView) int {
	switch {
	case v.MatchingCount == nil || v.UnansweredCount > len(v.Unanswered) || slices.ContainsFunc(v.Unanswered, wasMissed):
		return cli.ExitUnreachable
	case v.UnansweredCount > 0:
		return cli.ExitFailed
	}
	return cli.ExitDone
}

// wasMissed reports whether a member without a successful answer did not process the query.
func wasMissed(m api.MemberView) bool {
	processed := []string{fanout.NoHandler.String(), fanout.HandlerFailed.String(), fanout.Refused.String()}
	return !slices.Contains(processed, m.Reason)
}

// failureHint returns the hint for a query that has failed although some members answered, or "".
func failureHint(v api.QueryView, requireAnswers bool) string {
	failedBy := func(reason fanout.Reason) bool {
		return slices.ContainsFunc(v.Unanswered, func(m api.MemberView) bool { return m.Reason == reason.String() && !m.Excused })
	}
	uncounted := requireAnswers && v.MatchingCount == nil && v.Coverage == api.Complete
	switch {
	case failedBy(fanout.Dead) || uncounted:
		return "g2g peers --admitted lists the absent members; run g2g forget for those that will not return"
	case failedBy(fanout.Timeout):
		return timeoutHint
	}
	return ""
}

const timeoutHint = "if the handler needs more time, increase --timeout"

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
		hint = timeoutHint
	case anyUnanswered(fanout.NoHandler) || mayBeMisspelled:
		hint = "check the spelling of the query's name; g2g handler lists a node's handlers"
	case len(otherMissed(v)) > 0 || coverageUnknown:
		hint = describeCoverage(v, q)
	}

	return &cli.Failure{Why: fmt.Errorf("no node%s answered %s%s", tags, what, cause), Hint: hint, Code: cli.ExitNobody}
}
