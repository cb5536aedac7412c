package admin

import (
	"net"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core/eventlog"
	"github.com/g2g-net/g2g/node/internal/core/nodeerr"
	"github.com/g2g-net/g2g/node/internal/core/report"
	"github.com/g2g-net/g2g/node/internal/core/sockfile"
	"github.com/g2g-net/g2g/proto/reason"
)

// This file exports names whose declarations are in node/internal/core, where the subsystems can use them.
// The commands need them here, because they cannot import node/internal.

// Errors that a node returns, usually wrapped with more detail. Test for them with [errors.Is]. An
// operation that fails with one of these errors has changed nothing.
var (
	ErrNoNetwork   = nodeerr.ErrNoNetwork
	ErrHasNetwork  = nodeerr.ErrHasNetwork
	ErrRefused     = nodeerr.ErrRefused
	ErrUnreachable = nodeerr.ErrUnreachable
	ErrInvalid     = nodeerr.ErrInvalid
	ErrBusy        = nodeerr.ErrBusy
	ErrNoTag       = nodeerr.ErrNoTag
)

// The state of a node, and the requests and results of its operations. Package [report] documents them.
//
//nolint:revive // a comment on each alias could only repeat that of its target
type (
	Admissions      = report.Admissions
	DataOrigin      = report.DataOrigin
	DataStat        = report.DataStat
	DialFailure     = report.DialFailure
	Dials           = report.Dials
	Forgotten       = report.Forgotten
	Founded         = report.Founded
	Holdout         = report.Holdout
	Items           = report.Items
	Joined          = report.Joined
	Loaded          = report.Loaded
	MethodCalls     = report.MethodCalls
	Picture         = report.Picture
	Relaying        = report.Relaying
	RolesRequest    = report.RolesRequest
	Rotated         = report.Rotated
	Rule            = report.Rule
	RuleRequest     = report.RuleRequest
	Ruled           = report.Ruled
	ServiceStats    = report.ServiceStats
	Signature       = report.Signature
	Tag             = report.Tag
	WaitingSessions = report.WaitingSessions
)

const (
	// MaxForget is the maximum number of peers in one Forget request.
	MaxForget = report.MaxForget
	// DNSAdvice is the advice for a [DNSFailure].
	DNSAdvice = report.DNSAdvice
)

// An Event is one of a node's events. See [eventlog.Event].
type Event = eventlog.Event

// A Ring keeps a node's latest events. See [eventlog.Ring].
type Ring = eventlog.Ring

// The limits of a [Ring], and the kind of the event that replaces those that a slow reader has missed.
const (
	RingSize  = eventlog.RingSize
	MaxDetail = eventlog.MaxDetail
	KindGap   = eventlog.KindGap
)

// HasReason reports whether code is among the reasons for err. See [nodeerr.HasReason].
func HasReason(err error, code reason.Code) bool { return nodeerr.HasReason(err, code) }

// RegisterAddresses returns the registration addresses for a node's tokens. See [report.RegisterAddresses].
func RegisterAddresses(advertised []string, configured bool, gossip, register string) []string {
	return report.RegisterAddresses(advertised, configured, gossip, register)
}

// SocketPath returns the admin socket's path for a data directory, whether or not its node runs.
func SocketPath(dir string) string { return sockfile.SocketPath(dir) }

// Listen opens the admin socket for a data directory and returns its path. See [sockfile.Listen].
func Listen(dir string) (net.Listener, string, error) { return sockfile.Listen(dir) }

// CheckBackends returns an error if a route leads to the admin socket of dir.
func CheckBackends(dir string, routes ...config.Passage) error {
	return sockfile.CheckBackends(dir, routes...)
}

// ListenForward opens the address of a forward. See [sockfile.ListenForward].
func ListenForward(address string, listen func(network, address string) (net.Listener, error)) (net.Listener, error) {
	return sockfile.ListenForward(address, listen)
}
