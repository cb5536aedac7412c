package inflight

import (
	"math"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/pki"
)

// A status code beyond the defined ones counts as Unknown. A backend that sends "grpc-status: -1" causes the code
// MaxUint32, which would be a negative index if it were converted to a 32-bit int.
func TestLargestStatusCodeCountsAsUnknown(t *testing.T) {
	tracker := NewTracker(Config{})
	rule := tracker.NewRule(Server, "a.B", allow.Of(config.Allow("*")))
	call, err := rule.BeginMethod(t.Context(), tracker.Open(Member, func() {}), pki.Member{}, "/a.B/C", func(*status.Status) {})
	if err != nil {
		t.Fatal(err)
	}
	_ = call.End(status.Error(math.MaxUint32, ""))
	s := tracker.Stats()[0]
	if s.Errors[codes.Unknown] != 1 {
		t.Errorf("errors by code: got %v, want one Unknown", s.Errors)
	}
}

// A rule that has released its statistics can still get a call, which must not use up the node's series.
func TestRetiredRuleKeepsNoSeries(t *testing.T) {
	tracker := NewTracker(Config{})
	rule := tracker.NewRule(Server, "a.B", allow.Of(config.Allow("*")))
	conn := tracker.Open(Member, func() {})
	call, err := rule.BeginMethod(t.Context(), conn, pki.Member{}, "/a.B/C", func(*status.Status) {})
	if err != nil {
		t.Fatal(err)
	}
	call.Attribute(ByBackend, true)
	rule.Retire(time.Hour, nil)
	_ = call.End(nil)
	if _, err := rule.BeginMethod(t.Context(), conn, pki.Member{}, "/a.B/C", nil); err == nil || tracker.series != (SeriesQuota{}) {
		t.Errorf("got %v and the quota %v, want a refusal and no series in use", err, tracker.series)
	}
}
