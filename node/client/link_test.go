package client

import (
	"testing"
	"time"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

type fixedCredentials string

func (c fixedCredentials) Credentials() (string, []byte) { return "key", []byte(c) }

func TestCredentialsArePresentedUntilAccepted(t *testing.T) {
	l, failure := &link{branch: &branch{}, lease: fakeLease{}}, status.Error(codes.InvalidArgument, "no")
	for i, call := range []struct {
		credentials fixedCredentials
		err         error
		presented   bool
	}{
		{"", nil, false}, {"a", failure, true}, {"a", nil, true}, {"a", nil, false},
		{"b", nil, true}, {"b", failure, false}, {"b", nil, true},
	} {
		r := balancer.PickResult{}
		l.presenter = call.credentials
		presented := l.present(&r)
		if (r.Metadata != nil) != call.presented {
			t.Errorf("call %d has the metadata %v, want credentials presented: %t", i, r.Metadata, call.presented)
		}
		l.end(time.Now(), balancer.DoneInfo{Err: call.err, BytesSent: true, BytesReceived: true}, presented)
	}
}
