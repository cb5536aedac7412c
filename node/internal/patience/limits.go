// Package patience decides how long calls outlast silence (B11). Its rule is that silence ends work early
// only if the caller has somewhere else to go.
//
// The package is pure, so it must not perform I/O or read a clock. It must not decide whether a peer has
// failed, which package liveness does.
package patience

import "time"

const (
	// Limit is how long a peer may be silent if its callers have no alternative. Providers close a silent
	// connection then. TCP's backoff can double an outage, so this covers one of 30 s. It stays short because the node
	// answers a backend's keepalives, so a vanished client keeps its locks.
	Limit = 70 * time.Second

	// ResumeLimit replaces Limit once the two nodes have heard from each other again. It allows for the time that
	// a session may have been idle before the outage began.
	ResumeLimit = Limit + Ping

	// Ping is how long a connection is silent before gRPC pings it.
	Ping = 20 * time.Second

	// PingTimeout is how long the answer may take if the caller is not patient, or has an alternative.
	PingTimeout = 10 * time.Second

	// Hold is how long a new call waits for a silent provider.
	Hold = 10 * time.Second

	// holdMargin is how much earlier a held call fails, so that its caller gets the reason instead of a timeout.
	holdMargin = 200 * time.Millisecond

	// MaxResponseTime is the longest that gossip waits for a response on a slow path.
	MaxResponseTime = 8 * time.Second

	// Heard is how long after its last byte a peer still counts as reaching this node.
	Heard = 3 * time.Second
)

// HoldUntil returns when a call that has waited since the given time must give up. The deadline may be zero.
func HoldUntil(since, deadline time.Time) time.Time {
	until := since.Add(Hold)
	if !deadline.IsZero() && deadline.Before(until) {
		until = deadline
	}
	return until.Add(-holdMargin)
}
