package inflight

import (
	"math"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/pki"
)

// A status code beyond the defined ones counts as Unknown. A backend that sends "grpc-status: -1" causes the code
// MaxUint32, which would be a negative index if it were converted to a 32-bit int.
func TestLargestStatusCodeCountsAsUnknown(t *testing.T) {
	tracker := NewTracker(Config{})
	rule := tracker.NewRule(Server, "a.B", allow.All)
	call, err := rule.Begin(t.Context(), tracker.Open(Member, func() {}), pki.Member{}, "/a.B/C", func(*status.Status) {})
	if err != nil {
		t.Fatal(err)
	}
	_ = call.End(status.Error(math.MaxUint32, ""))
	s := tracker.Stats()[0]
	if s.Errors[codes.Unknown] != 1 {
		t.Errorf("errors by code: got %v, want one Unknown", s.Errors)
	}
}
