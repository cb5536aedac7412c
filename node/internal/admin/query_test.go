package admin

import (
	"context"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// Query passes every field of a request to the node, converts the result, and rejects a timeout that is out of range.
func TestQuery(t *testing.T) {
	fake := &fakeNode{snapshot: newWorld(t).snapshot(t)}
	s := &service{node: fake}
	r, err := s.Query(context.Background(), &adminpb.QueryRequest{Name: "sum", Question: []byte("q"), Fanout: 4, TimeoutMs: 1500, Links: true})
	if want := `sum "q" 4 1.5s true`; err != nil || fake.text != want {
		t.Errorf("got error %v and query %s, want %s", err, fake.text, want)
	}
	// The fake node's answer has invalid UTF-8 in its error, which must be replaced, and in its body, which must be kept.
	answer := r.GetAnswers()[0]
	if answer.GetElapsedUs() != 1500 || answer.GetHops() != 1 || answer.GetError() != "a\uFFFDb" || string(answer.GetBody()) != "\xff" || answer.GetLinks()[0].GetLatencyMs() != 1 {
		t.Errorf("the answer was not converted correctly: %v", r)
	}
	if r.GetLeftOut() != 1 || r.GetAsked() != 2 || r.GetSeen() != 3 || r.GetFailed() != 4 || r.GetInstead() != 5 {
		t.Errorf("got %v, want the counters 1 to 5", r)
	}
	for _, ms := range []int64{-1, 30_001, 1 << 62} { // fanout.MaxBudget is 30 s
		if _, err := s.Query(context.Background(), &adminpb.QueryRequest{TimeoutMs: ms}); status.Code(statusOf(err)) != codes.InvalidArgument {
			t.Errorf("timeout of %d ms: got %v, want InvalidArgument", ms, err)
		}
	}
}

// A query result can exceed the admin socket's message limit. Answers that do not fit are dropped and counted as
// missing.
func TestLargeResults(t *testing.T) {
	// Seven answers have 1 MiB each, and only three of them fit in a message. The eighth is small and fits too.
	// The four that are dropped add to the one that the result has already left out.
	result := fanout.Result{LeftOut: 1}
	for i := range byte(8) {
		size := fanout.MaxAnswer
		if i == 7 {
			size = 1000
		}
		result.Answers = append(result.Answers, fanout.Answer{ID: pki.ID{i + 1}, Name: "ada", Body: make([]byte, size)})
	}
	r := resultOf(result)
	if n := proto.Size(r); n > MaxMessage || len(r.GetAnswers()) != 4 || len(r.GetAnswers()[3].GetBody()) != 1000 || r.GetLeftOut() != 5 {
		t.Errorf("got %d answers in %d bytes with %d left out, want 4 within MaxMessage and 5 left out",
			len(r.GetAnswers()), n, r.GetLeftOut())
	}
	if m := r.GetMatching(); m.GetUnansweredCount() != 4 || m.GetUnanswered()[0].GetReason() != "too large" {
		t.Errorf("the dropped answers do not count as missing: %v", m)
	}
}
