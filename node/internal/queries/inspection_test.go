package queries

import (
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
)

// A member that has left or was evicted is never called. One that is dead is, because a stalled node still answers.
func TestCheckTarget(t *testing.T) {
	for _, c := range []struct {
		state    view.State
		callable bool
	}{
		{view.Alive, true},
		{view.Dead, true},
		{view.Left, false},
		{view.Evicted, false},
	} {
		err := checkTarget(&view.Entry{MemberRecord: &view.MemberRecord{}, State: c.state})
		if (err == nil) != c.callable {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

// A member's status must not pass for a statement of the local node, or for the user's interrupt.
func TestPlainStatus(t *testing.T) {
	if got := plainStatus(status.Error(codes.Canceled, "")); status.Code(got) != codes.Unavailable {
		t.Errorf("got %v, want the member unavailable", got)
	}

	sent := testutil.Must(status.New(codes.Unavailable, string(make([]byte, 8000))).WithDetails(&errdetails.ErrorInfo{Reason: "stopped"}))
	got := status.Convert(plainStatus(sent.Err()))
	if got.Code() != codes.Unavailable || len(got.Details()) > 0 || len(got.Message()) != 512 {
		t.Errorf("got %s with %d details and %d bytes of text", got.Code(), len(got.Details()), len(got.Message()))
	}
}
