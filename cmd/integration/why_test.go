package integration

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// A verdictNode is a fake node that answers Why with a verdict.
type verdictNode struct {
	*clitest.FakeNode
	verdict *adminpb.Verdict
}

func (n verdictNode) Why(context.Context, *adminpb.WhyRequest) (*adminpb.WhyResponse, error) {
	return &adminpb.WhyResponse{Verdict: n.verdict}, nil
}

// For a dead peer, g2g why shows when and on what evidence it was declared dead, both as text and as JSON.
func TestWhyShowsVerdict(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	f := &clitest.FakeNode{Shows: []*adminpb.Snapshot{nearAndFarSnapshot()}}
	clitest.ServeAdmin(t, f, verdictNode{f, &adminpb.Verdict{
		TimeMs: at.UnixMilli(), Cause: "unanswered", AgeMs: 3400, LimitMs: 5000, OwnMs: 1000, Failures: 3, Witnesses: 2,
	}})
	text := run(t, "", nil, "why", "node-c", "--dir", f.Dir).out
	for _, want := range []string{
		"2026-01-02T03:04:05Z", "calls went unanswered", "3 unanswered calls, suspected by 2 other members",
		"no heartbeat for 3.4s, heartbeat interval 1.0s", // the threshold played no part
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
	type verdictView struct {
		Time      time.Time `json:"time"`
		Cause     string    `json:"cause"`
		Why       string    `json:"why"`
		AgeMS     int64     `json:"age_ms"`
		LimitMS   int64     `json:"limit_ms"`
		OwnMS     int64     `json:"own_ms"`
		Failures  uint32    `json:"failures"`
		Witnesses uint32    `json:"witnesses"`
	}
	var got struct{ Verdict *verdictView }
	if err := json.Unmarshal([]byte(run(t, "", nil, "why", "node-c", "-o", "json", "--dir", f.Dir).out), &got); err != nil {
		t.Fatal(err)
	}
	want := verdictView{
		Time: at, Cause: "unanswered", Why: "calls went unanswered, and no member heard from it during the grace period",
		AgeMS: 3400, LimitMS: 5000, OwnMS: 1000, Failures: 3, Witnesses: 2,
	}
	if got.Verdict == nil || *got.Verdict != want {
		t.Errorf("got %+v, want %+v", got.Verdict, want)
	}
}
