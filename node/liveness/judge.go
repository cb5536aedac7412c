// Package liveness decides which peers are late or dead. It performs no I/O: the caller supplies
// timestamped observations and sends the probes that the package requests.
package liveness

import (
	"math/rand/v2"
	"time"

	"github.com/g2g-net/g2g/node/stale"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

const (
	enough = 2 // calls without an answer, or answers without progress, that a verdict stands on

	// refuteTime is what a peer has to show life since members heard that it fails, and refuteFar the same in a full view: not all members hold the
	// peer there, so that word of it takes longer. With less, peers that call others but cannot be called are found dead; with more, a stopped one
	// is found later (go test ./node/sim -run TestOutcomes).
	refuteTime = 2 * time.Second
	refuteFar  = 3 * time.Second

	refuteSlack = 500 * time.Millisecond // a beat seems younger than it is by the latency of its path
	mostAsked   = 32                     // suspects at once
	askSpacing  = time.Second
	askSoon     = 500 * time.Millisecond // where the last answer showed no progress
	lookSoon    = 200 * time.Millisecond // while there are suspects
	leastLimit  = 500 * time.Millisecond
)

// A Node does at once what a Judge wants.
type Node interface {
	// Active are the peers with warm connections.
	Active() []pki.ID
	// Probe asks a peer for its newest beat; failed tells that a call to it had no answer just now.
	Probe(now time.Time, e *view.Entry, failed bool)
	// Suspect tells a member of peers that seem to have failed.
	Suspect(now time.Time, to pki.ID, hints []Hint)
	// Refute tells a member that peers live.
	Refute(now time.Time, to pki.ID, live []pki.ID)
	// Drop forgets a peer of which nothing was heard for long, without a verdict.
	Drop(now time.Time, e *view.Entry)
	// Judged follows another state of a peer, and why.
	Judged(now time.Time, e *view.Entry, why string)
}

// Config is what a Judge needs to know of its node.
type Config struct {
	Self   pki.ID
	View   *view.View
	Node   Node
	Random *rand.Rand
	Period time.Duration // between two beats
	Strict bool          // the plain rule for ages
	Silent bool          // it tells no suspicions, as in client mode
}

// A Judge holds one suspicion at most of each peer:
//
//	state    what happens                                                    state then   and
//	alive    a call to it fails, or its newest beat is past its limit        suspect      it is asked
//	alive    a member suspects it                                            suspect      it is asked, others are told
//	suspect  two calls failed, or its host refuses connections               suspect      others are told
//	suspect  it answers within its limit, or made a beat since               alive        whoever suspects it is told
//	suspect  it called this node, or a member reached it                     suspect      its calls are counted anew, others are told
//	suspect  two calls failed, and nothing of it was heard for refuteTime    dead         silent
//	suspect  two calls failed, and it is past its limit                      dead         silent
//	suspect  its host refuses connections, and its process has exited        dead         silent
//	suspect  two answers without progress, past its limit                    dead         stalled
//	dead     it made a beat since                                            alive        later where it fell often
//
// What this node sees counts while Health says so.
type Judge struct {
	Health
	cfg      Config
	detector *stale.Detector
	bound    stale.Bound // the limit of the last look
	ages     []stale.Age // that it stands on
	nextAges time.Time
	suspects []*suspicion // ordered by ID
	falls    map[pki.ID]*fall
	nextTurn time.Time // when the next member of a full view is asked
	control  time.Time // when another peer may be asked beside the suspects; zero for not
	compared time.Time // when one last was
	spread   spread
}

// New makes the judge of a node that starts now.
func New(cfg Config, now time.Time) *Judge {
	return &Judge{
		Health: Health{began: now, ran: now}, cfg: cfg, falls: map[pki.ID]*fall{}, spread: newSpread(),
		detector: stale.NewDetector(stale.Config{Strict: cfg.Strict, Period: cfg.Period, Least: leastLimit}),
	}
}

// Judgeable are the peers that are judged by calls and ages: those that other members are told of.
func Judgeable(e *view.Entry) bool {
	return e != nil && e.Server() && (e.State == view.Alive || e.State == view.Late)
}

// OneWay tells whether a peer cannot be called from here, and went on making progress since.
func OneWay(e *view.Entry) bool {
	return e.Unreachable && e.Born().After(e.UnreachedAt.Add(refuteSlack))
}

// Forget drops what is known of a peer that the view holds no more.
func (j *Judge) Forget(id pki.ID) {
	j.acquit(id)
	j.detector.Forget(id)
	delete(j.falls, id)
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
