package grpcx

import (
	"cmp"
	"errors"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/reason"
)

// The domain and the metadata key in google.rpc.ErrorInfo.
const (
	domain    = "g2g"
	detailKey = "detail"
)

// RefusalStatus returns a status error. If cause is a membership refusal, the status carries its reason.
func RefusalStatus(code codes.Code, message string, cause error) error {
	s := status.New(code, message)
	why, detail := RefusalOf(cause)
	if why == "" {
		return s.Err()
	}
	info := &errdetails.ErrorInfo{Domain: domain, Reason: string(why), Metadata: map[string]string{detailKey: detail}}
	if detailed, err := s.WithDetails(info); err == nil { // fails for invalid UTF-8
		s = detailed
	}
	return s.Err()
}

// RefusalOf returns the reason for a membership refusal and an explanation for people, or "" for any other error.
// The error may be local, or a status from another node, and it may be wrapped.
func RefusalOf(err error) (why reason.Code, detail string) {
	if e, ok := errors.AsType[*pki.Eviction](err); ok {
		if e.Ended != 0 {
			return reason.Expired, e.Error()
		}
		return reason.Evicted, e.Error()
	}
	if errors.Is(err, pki.ErrStranger) {
		return reason.NotMember, err.Error()
	}
	s, ok := status.FromError(err)
	if !ok {
		return "", ""
	}
	for _, d := range s.Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok && info.GetDomain() == domain {
			return reason.Code(info.GetReason()), cmp.Or(info.GetMetadata()[detailKey], s.Message())
		}
	}
	// gRPC reduces some errors of a handshake to their text.
	return reason.OfRefusal(s.Message())
}

// IsNotMember reports whether a call failed because one node does not accept the other as a member.
func IsNotMember(err error) bool {
	why, _ := RefusalOf(err)
	return why != ""
}
