package admin

import (
	"context"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// A slowNode reports one answer, and then uses up all the time that it gets.
type slowNode struct{ *fakeNode }

func (slowNode) Query(ctx context.Context, _ fanout.Query) (fanout.Result, error) {
	answers := []fanout.Answer{{ID: pki.ID{1}, Name: "a"}}
	if _, report := base.TakeInterim[[]fanout.Answer](ctx); report != nil {
		report(answers)
	}
	<-ctx.Done()
	return fanout.Result{Answers: answers, Coverage: fanout.Partial, Reached: []fanout.Member{{ID: pki.ID{1}, Name: "a"}}}, ctx.Err()
}

// A query that would outlast its caller ends early enough to return its partial result.
func TestQueryEndsBeforeItsCallerGivesUp(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 25*time.Second)
		defer cancel()
		s := &service{node: slowNode{}}
		r, err := s.Query(ctx, &adminpb.QueryRequest{})
		if err != nil || ctx.Err() != nil || len(r.GetAnswers()) != 1 || r.GetCoverage() != "partial" {
			t.Errorf("got %v and %v with the caller's context at %v, want a partial result in time", r, err, ctx.Err())
		}
	})
}

func TestStreamQuerySendsAnswersBeforeTheEnd(t *testing.T) {
	client, _ := serve(t, slowNode{})
	stream, err := client.StreamQuery(t.Context(), &adminpb.QueryRequest{})
	testutil.NoError(t, err)
	part, err := stream.Recv()
	if err != nil || len(part.GetAnswers()) != 1 || part.GetCoverage() != "" {
		t.Errorf("got %v and %v, want one answer without a coverage", part, err)
	}
}
