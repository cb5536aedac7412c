package lookup

import (
	"testing"

	"github.com/g2g-net/g2g/node/fanout"
)

func TestDescribeUnanswered(t *testing.T) {
	dead := fanout.Member{Name: "a", Reason: fanout.Dead}
	failed := fanout.Member{Name: "b", Reason: fanout.HandlerFailed}
	refused := fanout.Member{Name: "c", Reason: fanout.Refused}

	for want, members := range map[string][]fanout.Member{
		"no answer from a (dead)":                            {dead},
		"an error from b (handler failed)":                   {failed},
		"no answer from a (dead); an error from c (refused)": {dead, refused},
	} {
		if got := describeUnanswered(members); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
