package core

import (
	"errors"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/proto/reason"
)

// ReasonDomain is the domain of a google.rpc.ErrorInfo that holds a [reason.Code]. It differs from that of package
// refusal, in which every reason means a membership refusal.
const ReasonDomain = "g2g.admin"

// HasReason reports whether code is among the reasons for err. It also works on the status errors that clients of the
// admin API receive.
func HasReason(err error, code reason.Code) bool {
	if err == nil {
		return false
	}

	sent := reason.Of(err)
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok && info.GetDomain() == ReasonDomain {
			sent = reason.Code(info.GetReason())
		}
		if sent == code {
			return true
		}
	}
	return errors.Is(err, code) || code.Explains(sent, err.Error())
}
