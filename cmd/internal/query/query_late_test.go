package query

import (
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/node/fanout"
)

func TestWhyTooLate(t *testing.T) {
	const timedOut, lost = "the query ran out of time", "some answers did not arrive in time"
	one := func(reason fanout.Reason) []api.MemberView { return []api.MemberView{{Reason: reason.String()}} }
	for _, test := range []struct {
		name               string
		failedCalls        uint32
		missed, unanswered []api.MemberView // the matching members are counted if any is unanswered
		want               string
	}{
		{"a matching member timed out", 1, one(fanout.Timeout), one(fanout.Timeout), timedOut},
		{"only a member that does not match timed out", 1, one(fanout.Timeout), one(fanout.NoHandler), ""},
		{"a member is down", 1, one(fanout.Unreachable), nil, ""},
		{"a relay ended early", 1, nil, nil, lost},
		{"a relay ended early, with a known member behind it", 1, one(fanout.NotRelayed), one(fanout.NotRelayed), lost},
		{"a distant relay lost an answer", 0, one(fanout.Lost), nil, lost},
		{"the relays refused the query", 0, one(fanout.NotRelayed), nil, ""},
	} {
		v := api.QueryView{
			Coverage: api.Partial, Failed: test.failedCalls, Missed: test.missed, MissedCount: len(test.missed),
			Unanswered: test.unanswered, UnansweredCount: len(test.unanswered),
		}
		if test.unanswered != nil {
			v.MatchingCount = new(2)
		}
		if got := whyTooLate(v); got != test.want {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}
