package core

import (
	"errors"
	"fmt"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/proto/reason"
)

// Errors that have a status code in the admin API. An operation that fails with one of these errors has
// changed nothing, except for a removal that no other server has confirmed.
var (
	ErrNoNetwork   = errors.New("this node has not joined a network")
	ErrHasNetwork  = errors.New("this node already belongs to a network")
	ErrRefused     = errors.New("refused")             // a request to join or to issue a token was rejected
	ErrUnreachable = errors.New("peer is unreachable") // the other node did not respond at any address
	ErrInvalid     = errors.New("invalid request")     // the caller passed an invalid argument
	ErrBusy        = errors.New("the node is busy")    // the node is overloaded; retry later
	ErrNoTag       = errors.New("no such tag")
)

// Other errors that package node exports.
var (
	ErrStopped    = error(reason.Stopped)
	ErrNoPeer     = errors.New("no such peer")
	ErrAmbiguous  = errors.New("more than one peer matches")
	ErrNoPort     = errors.New("member cannot be called")
	ErrEvictedID  = allow.ErrEvictedID
	ErrConfigured = errors.New("the tag is set in the configuration and must be removed there")
	ErrNoService  = errors.New("not a seed address that was added to this node at run time")
	ErrSource     = errors.New("this node computes its data signature from its own samples; set signature.source to " +
		config.SourceApplication)
)

// ErrFull means that the event loop has no capacity for a request.
var ErrFull = Also(transport.ErrBusy, ErrBusy)

// ErrNotRunning is the [ErrNoNetwork] of a node that has not loaded its membership yet.
var ErrNotRunning = Also(
	errors.New("the node is not running yet; wait until Start returns"), ErrNoNetwork)

// Also returns an error that has the text of err, and that matches both err and kind.
func Also(err, kind error) error { return also{err, kind} }

type also struct {
	error
	kind error
}

func (a also) Unwrap() []error { return []error{a.error, a.kind} }

// NotMember returns the error for an operation on a node that has lost its membership.
func NotMember(why string) error {
	return Also(fmt.Errorf("this node is no longer a member: %s", why), ErrRefused)
}

// ReasonDomain is the domain of a google.rpc.ErrorInfo that holds a [reason.Code]. It differs from that of the
// refusals of package grpcx, in which every reason means a membership refusal.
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
