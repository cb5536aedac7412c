package proxy

import (
	"fmt"
	"log/slog"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/proto/reason"
)

// backendErrorKey is the trailer with which a route marks a backend's error for a message that is too large. Without it,
// a forward could not tell that error from the one that the route's own gRPC server sends, in the same words.
const backendErrorKey = reservedPrefix + "backend-error"

// limits holds what a rule restricts in the messages of its calls, and produces the errors that say so.
type limits struct {
	maxMessage  int  // the largest message that the node holds whole
	application bool // the messages can have any size, and stay compressed
	atRoute     bool
	refusals    *refusalLog
}

// newLimits returns the limits of a forward. A route must also set atRoute.
func newLimits(rule config.Rule, maxMessage int, log *slog.Logger) limits {
	return limits{
		maxMessage: maxMessage, application: rule.Protocol == config.ProtocolGRPCApp, refusals: &refusalLog{log: log, service: rule.Name()},
	}
}

// checkSize returns an error if the frame belongs to a message that is too large, and then frees the frame.
func (l limits) checkSize(f *frame, d inflight.Direction) error {
	size := f.messageSize()
	if l.application || size <= l.maxMessage {
		return nil
	}
	f.free()
	return l.tooLarge(d, size)
}

// tooLarge returns the error for a message above the limit. Its size is 0 if it is unknown.
func (l limits) tooLarge(d inflight.Direction, size int) error {
	return inflight.SizeError{Size: size, Limit: l.maxMessage, Response: d == inflight.Response, AtRoute: l.atRoute}
}

// noteRequestError records an error of RecvMsg on the caller's stream if the size limit has caused it. gRPC has already
// sent that error to the caller, in its own words.
func (l limits) noteRequestError(err error) {
	if status.Code(err) == codes.ResourceExhausted {
		l.refusals.note(refusedSize, status.Convert(l.tooLarge(inflight.Request, 0)).Message())
	}
}

// explainRejection returns the error for a response that this node's gRPC client has rejected with err, or nil if no limit
// is the cause. compression is the encoding of the response if the node decompresses it.
func (l limits) explainRejection(err error, compression string) error {
	switch {
	case base.MessageTooLarge(err): // the code alone could also stand for a reset stream
		return l.tooLarge(inflight.Response, 0)
	case status.Code(err) == codes.Internal && lacksDecompressor(compression):
		return status.Error(codes.Internal, unsupportedEncoding("response", compression))
	}
	return nil
}

// explainStatus returns the status for the caller, given the one with which the backend or the provider has ended the call.
// It may add to the trailers, which must have been stripped. fromBackend says whether they had backendErrorKey.
func (l limits) explainStatus(err error, trailer metadata.MD, fromBackend bool) error {
	switch {
	case !base.MessageTooLarge(err):
		return err
	case l.atRoute:
		trailer[backendErrorKey] = []string{"true"}
		return err
	case fromBackend, l.application:
		return err
	}

	// A status with details is not gRPC's own, and the new error would lose them.
	s := status.Convert(err)
	if len(s.Details()) > 0 {
		return err
	}
	return status.Errorf(codes.ResourceExhausted, reason.TooLargeFormat, s.Message()+" on the provider's g2g node")
}

// lacksDecompressor reports whether an encoding is an algorithm that this process does not have.
func lacksDecompressor(name string) bool {
	return name != "" && name != encoding.Identity && encoding.GetCompressor(name) == nil
}

// unsupportedEncoding says why a request or a response with an encoding cannot pass, and what to change.
func unsupportedEncoding(message, name string) string {
	return fmt.Sprintf("g2g refused a %s compressed with %.32s, which a rule for one service cannot decompress; "+
		"use --protocol grpc-app on both nodes", message, inflight.Printable(name))
}
