package upstream

import (
	"testing"
	"time"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

type fixedCredentials struct {
	SourceNode
	value string
}

func (c fixedCredentials) Credentials() (string, []byte) { return "key", []byte(c.value) }

// A link presents the node's credentials until a call with them succeeds, and again after they change or a call fails.
func TestCredentialsArePresentedUntilAccepted(t *testing.T) {
	l := &link{branch: &branch{}, lease: fakeLease{}}
	failure := status.Error(codes.InvalidArgument, "no")
	for i, call := range []struct {
		credentials string
		err         error
		presented   bool
	}{
		{"", nil, false},      // the node has none
		{"a", failure, true},  // they are new
		{"a", nil, true},      // the previous call failed
		{"a", nil, false},     // they were accepted
		{"b", nil, true},      // they have changed
		{"b", failure, false}, // they were accepted
		{"b", nil, true},      // the previous call failed
	} {
		r := balancer.PickResult{}
		l.node = fixedCredentials{value: call.credentials}
		presented := l.present(&r)
		if (r.Metadata != nil) != call.presented {
			t.Errorf("call %d has the metadata %v, want credentials presented: %t", i, r.Metadata, call.presented)
		}
		l.end(time.Now(), balancer.DoneInfo{Err: call.err, BytesSent: true, BytesReceived: true}, presented)
	}
}
