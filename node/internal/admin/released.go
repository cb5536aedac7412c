package admin

import (
	"github.com/g2g-net/g2g/node/internal/core/eventlog"
	"github.com/g2g-net/g2g/node/internal/core/nodeerr"
	"github.com/g2g-net/g2g/node/internal/core/report"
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
