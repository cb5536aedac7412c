package integration

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// A streamingNode sends its parts in response to a query, and then ends with the given code.
type streamingNode struct {
	*clitest.FakeNode
	parts []*adminpb.QueryResponse
	end   codes.Code
}

func (n streamingNode) StreamQuery(_ *adminpb.QueryRequest, stream grpc.ServerStreamingServer[adminpb.QueryResponse]) error {
	for _, part := range n.parts {
		if err := stream.Send(part); err != nil {
			return err
		}
	}
	return status.Error(n.end, "the end")
}

// serveStream serves a streamingNode, and returns its data directory.
func serveStream(t *testing.T, end codes.Code, parts ...*adminpb.QueryResponse) string {
	t.Helper()
	fake := &clitest.FakeNode{}
	clitest.ServeAdmin(t, fake, streamingNode{FakeNode: fake, parts: parts, end: end})
	return fake.Dir
}

func earlyAnswer() *adminpb.QueryResponse {
	return &adminpb.QueryResponse{Answers: []*adminpb.QueryAnswer{{Id: clitest.FakeID(1), Name: "web1", Body: []byte("ok")}}}
}

// If the node times out or stops, every format has the answers so far, and the exit status is that of the failure.
func TestQueryThatIsCutOff(t *testing.T) {
	for end, cause := range map[codes.Code]string{codes.DeadlineExceeded: "timed out waiting", codes.Unavailable: "has stopped"} {
		dir := serveStream(t, end, earlyAnswer())
		for _, flags := range []string{
			"", "-o text", "-o name", "-o json", "-o jsonl", "--summary", "--summary -o jsonl", "--map", "--map -o json",
			"--require-answers",
		} {
			got := run(t, "", nil, append([]string{"query", "-q", "--dir", dir}, strings.Fields(flags)...)...)
			if got.code != cli.ExitUnreachable || (strings.Contains(flags, "json") && !json.Valid([]byte(got.out))) {
				t.Errorf("%s, %q: got exit %d and %q, want exit 3 and valid output", end, flags, got.code, got.out)
			}
			clitest.WantContains(t, got.out, "web1")
			clitest.WantContains(t, got.err, "the result is incomplete, with 1 answer so far")
			clitest.WantContains(t, got.err, cause)
		}
	}
}

// An unfinishedNode sends one answer, calls sent, and then keeps the query open.
type unfinishedNode struct {
	*clitest.FakeNode
	sent func()
}

func (n unfinishedNode) StreamQuery(_ *adminpb.QueryRequest, stream grpc.ServerStreamingServer[adminpb.QueryResponse]) error {
	err := stream.Send(earlyAnswer())
	n.sent()
	<-stream.Context().Done()
	return err
}

// An interrupted query prints the answers so far. Nothing shows when the command has read an answer, so the test
// interrupts later each time until it has.
func TestInterruptedQuery(t *testing.T) {
	for delay := 10 * time.Millisecond; delay < 3*time.Second; delay *= 2 {
		ctx, cancel := context.WithCancelCause(t.Context())
		interrupt := func() { cancel(cli.ErrInterrupted) }
		fake := &clitest.FakeNode{}
		clitest.ServeAdmin(t, fake, unfinishedNode{FakeNode: fake, sent: func() { time.AfterFunc(delay, interrupt) }})
		got := runUntil(ctx, "", nil, "query", "-q", "-o", "name", "--dir", fake.Dir)
		if got.code != cli.ExitInterrupted {
			t.Fatalf("got exit %d and %q, want exit 130", got.code, got.err)
		}
		if got.out == "web1\n" {
			clitest.WantContains(t, got.err, "the result is incomplete, with 1 answer so far")
			return
		}
	}
	t.Error("the command never printed the answer that preceded the interrupt")
}

func TestSummaryOfAQueryThatIsCutOff(t *testing.T) {
	for count, parts := range [][]*adminpb.QueryResponse{nil, {earlyAnswer()}} {
		got := run(t, "", nil, "query", "--summary", "-o", "json", "--dir", serveStream(t, codes.DeadlineExceeded, parts...))
		var v api.QueryView
		if err := json.Unmarshal([]byte(got.out), &v); err != nil {
			t.Fatal(err)
		}
		if v.Coverage != api.Partial || v.MatchingCount != nil || len(v.Answers) != count || v.ReachedCount != count {
			t.Errorf("got %s, want a partial result with %d answers and no matching count", got.out, count)
		}
	}
}

// The node's result replaces the early answers. If a member timed out, even --quiet does not hide that.
func TestQueryThatRunsOutOfTime(t *testing.T) {
	result := earlyAnswer()
	result.Coverage, result.MissedCount = api.Partial, 1
	result.Missed = []*adminpb.QueryMember{{Id: clitest.FakeID(2), Name: "web2", Reason: "timeout"}}
	got := run(t, "", nil, "query", "-q", "-o", "name", "--dir", serveStream(t, codes.OK, earlyAnswer(), result))
	if got.code != cli.ExitUnreachable || got.out != "web1\n" {
		t.Errorf("got exit %d and %q, want exit 3 and web1 once", got.code, got.out)
	}
	clitest.WantContains(t, got.err, "missed 1: web2 (timeout)")
}

func TestRefusedQueryPrintsNoEarlyAnswers(t *testing.T) {
	got := run(t, "", nil, "query", "--dir", serveStream(t, codes.PermissionDenied, earlyAnswer()))
	if got.code != cli.ExitRefused || got.out != "" {
		t.Errorf("got exit %d and %q, want exit 4 and no output", got.code, got.out)
	}
}
