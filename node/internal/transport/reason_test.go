package transport

import (
	"errors"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/reason"
)

func TestUniformRefusalHasAReason(t *testing.T) {
	err := remote(status.Error(codes.PermissionDenied, pki.ErrUniform))
	if !errors.Is(err, reason.TokenRejected) || !errors.Is(err, ErrRefused) || errors.Is(err, ErrUndecided) {
		t.Errorf("got %v, want a final refusal with a reason", err)
	}
}
