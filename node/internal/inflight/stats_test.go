package inflight

import (
	"math"
	"testing"

	"google.golang.org/grpc/codes"
)

// A status code beyond the defined ones counts as Unknown. A backend that sends "grpc-status: -1" causes the code
// MaxUint32, which would be a negative index if it were converted to a 32-bit int.
func TestLargestStatusCodeCountsAsUnknown(t *testing.T) {
	var s stats
	s.fail(math.MaxUint32)
	if s.Errors[codes.Unknown] != 1 {
		t.Errorf("errors by code: got %v, want one Unknown", s.Errors)
	}
}
