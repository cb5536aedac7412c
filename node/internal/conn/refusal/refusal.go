// Package refusal attaches a machine-readable reason to the gRPC status of a membership refusal, so
// that callers do not depend on the wording of the message. It must not decide who is a member;
// package pki does.
package refusal

import (
	"cmp"
	"errors"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/reason"
)

// Reason says why a node is not accepted as a member. Its values are wire format.
type Reason string

// The reasons that this version sends. A newer peer may send others.
const (
	None      Reason = ""                   // the error is not a membership refusal
	NotMember Reason = "NOT_MEMBER"         // no valid chain for this network, or a revoked certificate
	Evicted   Reason = "EVICTED"            // the node, its token or an ancestor was evicted
	Expired   Reason = "MEMBERSHIP_EXPIRED" // the membership from a standing token has expired
)

// The domain and the metadata key in google.rpc.ErrorInfo.
const (
	domain    = "g2g"
	detailKey = "detail"
)

// Status returns a status error. If cause is a membership refusal, the status carries its reason.
func Status(code codes.Code, message string, cause error) error {
	s := status.New(code, message)
	why, detail := Of(cause)
	if why == None {
		return s.Err()
	}
	info := &errdetails.ErrorInfo{Domain: domain, Reason: string(why), Metadata: map[string]string{detailKey: detail}}
	if detailed, err := s.WithDetails(info); err == nil { // fails for invalid UTF-8
		s = detailed
	}
	return s.Err()
}

// Of returns the reason for a membership refusal and an explanation for people. The error may be
// local, or a status from another node, and it may be wrapped.
func Of(err error) (why Reason, detail string) {
	if e, ok := errors.AsType[*pki.Eviction](err); ok {
		if e.Ended != 0 {
			return Expired, e.Error()
		}
		return Evicted, e.Error()
	}
	if errors.Is(err, pki.ErrStranger) {
		return NotMember, err.Error()
	}
	s, ok := status.FromError(err)
	if !ok {
		return None, ""
	}
	for _, d := range s.Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok && info.GetDomain() == domain {
			return Reason(info.GetReason()), cmp.Or(info.GetMetadata()[detailKey], s.Message())
		}
	}
	// gRPC reduces some errors of a handshake to their text.
	code, detail := reason.OfRefusal(s.Message())
	return Reason(code), detail
}

// IsNotMember reports whether a call failed because one node does not accept the other as a member.
func IsNotMember(err error) bool {
	why, _ := Of(err)
	return why != None
}
