// Package liveness is the failure detector. A [Detector] owns suspicions, probes, the reports that members exchange about
// suspects, and the decision that a peer is late or dead. A [Staleness] computes the failure threshold that it applies.
//
// The package is part of the state machine, so it must not perform I/O or read a clock, and it is
// not safe for concurrent use. The caller supplies timestamped observations and sends the probes
// that the package requests.
package liveness

import (
	"math/rand/v2"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

const (
	enough = 2 // failed calls, or answers without progress, needed for a verdict

	// refuteTime is the grace period in which a suspect can show that it is alive, counted from
	// when members hear of the suspicion. refuteFar applies in a full view, where news travels more
	// slowly because not every member tracks the peer. With shorter periods, peers that can call
	// but cannot be called are declared dead. Longer ones delay the detection of a suspended peer.
	// See go test ./node/sim -run TestOutcomes.
	refuteTime = 2 * time.Second
	refuteFar  = 3 * time.Second

	refuteSlack   = 500 * time.Millisecond // a heartbeat seems younger than it is by its path's latency
	maxProbing    = 32                     // suspects probed concurrently
	fewSuspects   = 4                      // more at once point to the failure of a relay
	relayRecovery = 15 * time.Second       // how long the members behind a restarted relay take to return
	probeSpacing  = time.Second
	probeSoon     = 500 * time.Millisecond  // probe interval after an answer without progress
	checkSoon     = 200 * time.Millisecond  // check interval while there are suspects
	longProbe     = 1100 * time.Millisecond // more than two probes of a nearby peer take to fail
	rareFailure   = time.Minute             // failures that are closer together point to message loss
	minLimit      = 500 * time.Millisecond
)

// A Node carries out the requests of a [Detector] immediately.
type Node interface {
	// Active returns the active peers.
	Active() []pki.ID
	// Backlogged reports whether a peer's unfinished handshakes postpone its probes.
	Backlogged(now time.Time, id pki.ID) bool
	// Probe asks a peer for its latest heartbeat. failed is set if a call to it has just failed.
	Probe(now time.Time, e *view.Entry, failed bool)
	// Suspect reports suspected peers to a member.
	Suspect(now time.Time, to pki.ID, hints []Hint)
	// Refute reports to a member that the given peers are alive.
	Refute(now time.Time, to pki.ID, live []pki.ID)
	// Drop removes a peer that has not been heard of for a long time, without declaring it dead.
	Drop(now time.Time, e *view.Entry)
	// Judged is called after a peer's state has changed, with the reason if it is late or dead.
	Judged(now time.Time, e *view.Entry, why string)
}

// Config holds the settings and dependencies of a [Detector].
type Config struct {
	Self   pki.ID
	View   *view.View
	Node   Node
	Random *rand.Rand
	Period time.Duration // heartbeat interval
	Strict bool          // use the basic threshold rule; see StalenessConfig
	Silent bool          // never report suspicions, as in client mode
}

// A Detector decides which peers have failed. It holds at most one suspicion per peer, with these transitions:
//
//	from     event                                       to       action
//	alive    a call fails, or its heartbeat is overdue   suspect  probe it
//	alive    a member suspects it                        suspect  probe it, notify others
//	suspect  two calls fail, or a connection is refused  suspect  notify others
//	suspect  it answers with a recent or new heartbeat   alive    refute the suspicion
//	suspect  it calls this node, or a member reaches it  suspect  reset failures, notify others
//	suspect  two calls fail, and the grace period ends   dead     silent
//	suspect  two calls fail, and it is overdue           dead     silent
//	suspect  it refuses connections and has exited       dead     silent
//	suspect  two answers without progress while overdue  dead     stalled
//	dead     it produces a new heartbeat                 alive    delayed if it is flapping
//
// An unreachable or relayed peer must be overdue by refuteTime before that ends its grace period.
//
// A new heartbeat clears a suspicion whether it comes in an answer or by gossip. Observations count
// only while [Health] says that they can be trusted.
type Detector struct {
	Health
	Recipients func(active []pki.ID) []pki.ID // if set, orders or extends the peers that may receive a report
	Quiet      time.Duration                  // the time between this node's routine calls if it is quiet, or 0
	Partial    bool                           // the network is larger than the view

	cfg         Config
	detector    *Staleness
	bound       Threshold      // the threshold from the latest check
	ages        []HeartbeatAge // the ages that it was computed from
	slack       time.Duration  // added to the threshold; see Relax
	allWell     time.Time      // when the network was last idle, with this node connected
	relaxed     time.Time      // the last call of Relax
	nextAges    time.Time
	suspects    []*suspicion // sorted by ID
	histories   map[pki.ID]*history
	nextTurn    time.Time // when the next round-robin probe of a full view is due
	nextSampled time.Time // the same for its sample
	control     time.Time // when the next control probe is due; zero if none is
	lastControl time.Time // when the last control probe was sent
	lastFailed  time.Time // when a timeout last counted against any peer
	outbox      outbox
}

// New returns a failure detector for a node that starts at now.
func New(cfg Config, now time.Time) *Detector {
	return &Detector{
		Health: Health{began: now, ran: now}, cfg: cfg, histories: map[pki.ID]*history{}, outbox: newOutbox(),
		detector: NewStaleness(StalenessConfig{Strict: cfg.Strict, Period: cfg.Period, Least: minLimit}),
	}
}

// Monitored reports whether e is an alive or late server-mode peer. Only such peers are probed and
// reported to other members. e may be nil.
func Monitored(e *view.Entry) bool {
	return e != nil && e.Server() && (e.State == view.Alive || e.State == view.Late)
}

// OneWay reports whether a peer has produced a heartbeat since it became unreachable.
func OneWay(e *view.Entry) bool {
	return e.Unreachable && e.Born().After(e.UnreachedAt.Add(refuteSlack))
}

// DirectLearned reports whether enough peers have reported their own heartbeats to detect a stall quickly.
func (d *Detector) DirectLearned() bool { return d.detector.DirectLearned() }

// Repaced discards what was learned about a peer that has declared another heartbeat interval.
func (d *Detector) Repaced(id pki.ID) { d.detector.Forget(id) }

// Forget discards all state for a peer that is no longer in the view.
func (d *Detector) Forget(id pki.ID) {
	d.clearSuspicion(id)
	d.detector.Forget(id)
	delete(d.histories, id)
}

// latest returns the later of two times.
func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
