package admin

import (
	"github.com/g2g-net/g2g/node/internal/core"
)

// This file exports names whose declarations are in node/internal/core, where the subsystems can use them.
// The commands need them here, because they cannot import node/internal.

// Errors that a node returns, usually wrapped with more detail. Test for them with [errors.Is]. An
// operation that fails with one of these errors has changed nothing.
var (
	ErrNoNetwork   = core.ErrNoNetwork
	ErrHasNetwork  = core.ErrHasNetwork
	ErrRefused     = core.ErrRefused
	ErrUnreachable = core.ErrUnreachable
	ErrInvalid     = core.ErrInvalid
	ErrBusy        = core.ErrBusy
	ErrNoTag       = core.ErrNoTag
)

// The state of a node, and the requests and results of its operations. Package [core] documents them.
//
//nolint:revive // a comment on each alias could only repeat that of its target
type (
	Admissions        = core.Admissions
	DataOrigin        = core.DataOrigin
	DataStat          = core.DataStat
	DialFailure       = core.DialFailure
	Dials             = core.Dials
	Forgotten         = core.Forgotten
	Founded           = core.Founded
	Holdout           = core.Holdout
	Items             = core.Items
	Joined            = core.Joined
	Loaded            = core.Loaded
	MethodCalls       = core.MethodCalls
	Snapshot          = core.Snapshot
	Relaying          = core.Relaying
	RolesRequest      = core.RolesRequest
	Rotated           = core.Rotated
	Rule              = core.RuleStatus
	RevocationRequest = core.RevocationRequest
	RevocationResult  = core.RevocationResult
	ServiceStats      = core.ServiceStats
	Signature         = core.SignatureStatus
	Tag               = core.Tag
	WaitingSessions   = core.WaitingSessions
)

// An Event is one of a node's events. See [core.LoggedEvent].
type Event = core.LoggedEvent

// A Ring keeps a node's latest events. See [core.EventRing].
type Ring = core.EventRing

// The limits of a [Ring], and the kind of the event that replaces those that a slow reader has missed.
const (
	RingSize  = core.RingSize
	MaxDetail = core.MaxDetail
	KindGap   = core.KindGap
)
