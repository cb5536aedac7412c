package admin

import (
	"reflect"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// queryRequest converts every field, and rejects a timeout that is out of range.
func TestQueryRequest(t *testing.T) {
	tags := map[string]string{"zone": "eu"}
	got, err := queryRequest(&adminpb.QueryRequest{Name: "sum", Question: []byte("q"), Fanout: 4, TimeoutMs: 1500, Links: true, Tags: tags, Matching: true})
	want := fanout.Query{Name: "sum", Question: []byte("q"), Fanout: 4, Budget: 1500 * time.Millisecond, Links: true, Tags: tags, RequireAnswers: true}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v and %v, want %+v", got, err, want)
	}
	for _, ms := range []int64{-1, 30_001, 1 << 62} { // fanout.MaxBudget is 30 s
		if _, err := new(service).Query(t.Context(), &adminpb.QueryRequest{TimeoutMs: ms}); status.Code(statusOf(err)) != codes.InvalidArgument {
			t.Errorf("timeout of %d ms: got %v, want InvalidArgument", ms, err)
		}
	}
}

// resultOf replaces invalid UTF-8 in the error of an answer, but keeps it in the body.
func TestResultOf(t *testing.T) {
	r := resultOf(fanout.Result{
		Answers: []fanout.Answer{{
			Name: "ada", Hops: 1, Elapsed: 1500 * time.Microsecond, Body: []byte("\xff"), Error: "a\xffb",
			Links: []fanout.Link{{Peer: [8]byte{1}, Latency: time.Millisecond}},
		}},
		LeftOut: 1, Asked: 2, Seen: 3, Failed: 4, Instead: 5,
	})
	answer := r.GetAnswers()[0]
	if answer.GetElapsedUs() != 1500 || answer.GetHops() != 1 || answer.GetError() != "a\uFFFDb" || string(answer.GetBody()) != "\xff" || answer.GetLinks()[0].GetLatencyMs() != 1 {
		t.Errorf("the answer was not converted correctly: %v", r)
	}
	if r.GetLeftOut() != 1 || r.GetAsked() != 2 || r.GetSeen() != 3 || r.GetFailed() != 4 || r.GetInstead() != 5 {
		t.Errorf("got %v, want the counters 1 to 5", r)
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
