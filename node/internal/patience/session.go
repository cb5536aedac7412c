package patience

import "time"

// This file decides how long a resumable connection outlives its carrier, and when its caller dials another (B12).
// Only the caller dials, only the same node, and only while it has open calls.

const (
	// MaxHold is the longest that a route can make both ends wait.
	MaxHold = 12 * time.Hour

	// MaxHeld is how many connections of one member a provider keeps beyond Limit.
	MaxHeld = 16

	// Stale is the silence after which a carrier must not be used again. Either end may have missed a removal by then, so
	// only an attach, which checks access, may continue the connection.
	Stale = ResumeLimit

	// longSilence is more than a working carrier ever has.
	longSilence = Ping + PingTimeout

	// A socket that was closed from afar may mean that the peer's process is gone. The better the evidence, the shorter
	// the wait. Only the peer's own host sends a FIN on a direct path. A killed process with unread data sends a reset,
	// but so do firewalls, and a proxy passes on any break as a FIN. In those cases, a running peer may have seen nothing.
	// It finds out with its next ping, on the carrier or on its link to the relay, and then connects. A relay passes a
	// reset on as a reset, so that a FIN remains a sign of an exit.
	afterDirectFIN  = 3 * time.Second
	afterSignOfExit = 10 * time.Second
	afterLoneBreak  = longSilence + 4*time.Second

	// A caller probes a connection that has been used and then silent for probeAfter, at most once in probeEvery. The
	// answer may take probeTime, in addition to the duration of a handshake.
	probeAfter = time.Second
	probeEvery = 5 * time.Second
	probeTime  = 2 * time.Second

	// replaceTime is how long gRPC may still start calls on a connection that the caller has asked it to replace. It closes
	// an idle one as soon as it has stopped doing so.
	replaceTime = time.Second

	// failoverTime is how long a dial may delay a failover, in addition to the duration of a handshake.
	failoverTime = 400 * time.Millisecond

	// The pauses between dials double from firstPause to shortPause. After Limit, they grow by one part in pauseGrowth of
	// the further silence, up to longPause.
	firstPause  = 250 * time.Millisecond
	shortPause  = time.Second
	longPause   = time.Minute
	pauseGrowth = 10
)

// A Break is how a carrier has ended.
type Break uint8

// The kinds of breaks.
const (
	Lost  Break = iota // this end has given it up, or has lost its address
	FIN                // the other end of the socket has closed it, without ending TLS
	Reset              // it was reset, or its data was damaged
)

// A Carrier describes the latest carrier of a resumable connection.
type Carrier struct {
	Began     time.Time     // when it took over
	Handshake time.Duration // how long its handshake took
	LastRead  time.Time     // on the wall clock, which also advances while the host sleeps
	Relayed   bool
	Proxied   bool // the caller uses an outbound proxy

	Detached  bool
	Break     Break
	BrokeAt   time.Time
	RelayRuns bool // another connection to its relay has outlived the break
}

// direct reports whether the socket ends at the peer's host.
func (c Carrier) direct() bool { return !c.Relayed && !c.Proxied }

// SessionFacts describe one end of a resumable connection at one moment.
type SessionFacts struct {
	Carrier
	Path Path

	Caller      bool
	Busy        bool          // it has open calls
	Undelivered bool          // the provider is stopping, and has sent data that the caller has not confirmed
	Hold        time.Duration // of its route; zero if it has none
	Stopping    bool          // this node is
	Attaching   bool          // a new carrier has completed its handshake

	Used        bool   // it has carried data or headers since the previous facts
	Written     uint64 // bytes so far
	OwesReceipt bool   // the peer keeps a considerable amount of data that has arrived

	Heard     time.Time // when anything last arrived from any node; may be zero
	PeerHeard time.Time // the same for the peer; on the provider, only on connections that the peer has opened
	LastFIN   time.Time // when any socket with the peer last ended as in [FIN]; may be zero
	Yields    bool      // another connection is retrying the same peer
}

// An Ending is why a resumable connection ends.
type Ending uint8

// The endings.
const (
	Continues Ending = iota
	TimedOut         // the peer was silent for too long
	PeerGone         // it has closed its socket or stopped, and has not come back
	OwnLoss          // this node has lost its membership or a role
)

// A Step is what to do about a resumable connection.
type Step struct {
	End     Ending
	Discard bool // give up the carrier
	Probe   bool // send something that the peer must answer
	Receipt bool // confirm what has arrived

	Dial            bool // try to attach a new carrier, and report the result to [Session.Dialed]
	Interrupt       bool // cancel the dial in progress, unless its handshake is complete
	Stalled         bool // the present carrier has just fallen silent, for no reason that this node knows of
	TestAlternative bool // call another provider, and report an answer to [Session.AlternativeAnswered]

	Waiting bool      // the connection carries nothing at the moment
	Until   time.Time // when it gives up waiting
	Again   time.Time // when the next step is due at the latest; zero if the next review is soon enough
}

// A DialResult is the result of an attempt to attach a new carrier.
type DialResult uint8

// The results.
const (
	Attached  DialResult = iota // or the old carrier has recovered
	Failed                      // for any reason but the following
	Refused                     // by every address of the peer
	NotLinked                   // the carrier's relay has answered that it has no link to the peer
)

// A Session follows one end of a resumable connection. The zero value is ready to use.
type Session struct {
	carrier time.Time // see Carrier.Began
	stepped time.Time // on the wall clock

	used    bool      // since the latest probe
	probed  time.Time // when that was sent
	written uint64
	wrote   time.Time // when written last grew

	retry      bool // see Retry
	moveUseful bool // the present carrier has carried data
	dial       dial
	wait       wait

	heard, peerHeard time.Time
}

// A dial is an attempt in progress. The zero value means that there is none.
type dial struct {
	began       time.Time
	interrupted bool
}

func (d dial) running() bool { return !d.began.IsZero() }

// A wait is what has happened since the carrier stopped working.
type wait struct {
	since    time.Time // when it began, or when there was last a reason to expect the peer
	detached bool
	broken   bool // see closedFromAfar
	failures int
	first    DialResult // of the first dial that followed the break
	failedAt time.Time  // of the latest dial; zero if the next is due at once

	alternative bool // another provider has answered since the break

	present time.Time // since when the peer has been heard on other connections, without a long gap
}

// Retry asks for a dial: at once if the connection is waiting, and otherwise when it is in use on a relayed carrier.
func (s *Session) Retry() { s.retry = true }

// AlternativeAnswered records the answer to [Step.TestAlternative].
func (s *Session) AlternativeAnswered() { s.wait.alternative = s.wait.broken }

// Dialed records the result of [Step.Dial].
func (s *Session) Dialed(now time.Time, result DialResult) {
	interrupted := s.dial.interrupted
	s.dial = dial{}
	if result == Attached {
		s.wait = wait{}
	}
	if result == Attached || interrupted {
		return
	}

	if s.wait.failures == 0 {
		s.wait.first = result
	}
	s.wait.failures++
	s.wait.failedAt = now
}

// Next returns what to do now. Call it about once a second, at [Step.Again], and when the facts have changed.
func (s *Session) Next(now time.Time, f SessionFacts) Step {
	expectsPeer := s.observe(now, f)
	step := Step{Waiting: f.Detached || now.After(s.overdue(f)), Until: s.deadline(f)}
	step.End = s.ending(now, f, step)
	if step.End != Continues {
		return step
	}

	if !step.Waiting {
		s.wait = wait{}
		s.keepAlive(now, f, &step)
		step.Dial = s.moves(f)
	} else {
		step.Discard = !f.Detached && now.Sub(f.LastRead) > Stale
		s.recover(now, f, expectsPeer, &step)
	}
	if step.Dial {
		s.dial = dial{began: now}
	}
	return step
}

// observe records the facts. It reports whether they give a new reason to expect that the peer can be reached.
func (s *Session) observe(now time.Time, f SessionFacts) (expectsPeer bool) {
	if !f.Began.Equal(s.carrier) {
		*s = Session{carrier: f.Began, stepped: s.stepped, dial: s.dial, heard: s.heard, peerHeard: s.peerHeard}
	}
	s.used = s.used || f.Used
	s.moveUseful = s.moveUseful || f.Used
	if f.Written != s.written || s.wrote.IsZero() {
		s.written = f.Written
		s.wrote = now
	}

	woke := !s.stepped.IsZero() && now.Sub(s.stepped) > 2*Heard
	answeredAgain := f.Heard.Sub(s.heard) > longSilence || f.PeerHeard.Sub(s.peerHeard) > longSilence
	returned := s.wait.present.IsZero() || f.PeerHeard.Sub(s.peerHeard) > Stale
	if waiting := !s.wait.since.IsZero(); waiting && returned && f.PeerHeard.After(s.wait.since) {
		s.wait.present = f.PeerHeard
	}

	s.stepped = now.Round(0)
	s.heard = latest(s.heard, f.Heard)
	s.peerHeard = latest(s.peerHeard, f.PeerHeard)
	return woke || answeredAgain
}

// overdue returns when the silence of the carrier means that it does not work.
func (s *Session) overdue(f SessionFacts) time.Time {
	if !f.Caller || !f.Busy {
		return f.LastRead.Add(longSilence)
	}
	asked := f.LastRead.Add(Ping) // by gRPC
	if s.probed.After(f.LastRead) && s.probed.Before(asked) {
		asked = s.probed
	}
	return asked.Add(probeTime + f.Handshake)
}

// deadline returns when the connection gives up, unless something arrives.
func (s *Session) deadline(f SessionFacts) time.Time {
	limit := Limit
	if s.held(f) {
		limit = max(Limit, min(f.Hold, MaxHold))
	}
	deadline := f.LastRead.Add(limit)

	if !s.mayHaveExited(f) {
		return deadline
	}
	deadline = earliest(deadline, f.BrokeAt.Add(afterLoneBreak))
	if patience, ok := s.patienceForExit(f); ok {
		deadline = earliest(deadline, f.BrokeAt.Add(patience+2*f.Handshake))
	}
	return deadline
}

// held reports whether the route's hold applies. A hold is for an absent caller. One that has long been back without
// resuming has lost its end, because its client has quit or its node has restarted.
func (s *Session) held(f SessionFacts) bool {
	callerIsBack := !f.Caller && !s.wait.present.IsZero() && s.peerHeard.Sub(s.wait.present) >= Limit
	return f.Busy && !f.Stopping && !f.Path.Evicted && !callerIsBack
}

// mayHaveExited reports whether the carrier has ended as it would if the peer's process were gone. The loss of its relay
// says nothing about the peer.
func (s *Session) mayHaveExited(f SessionFacts) bool {
	relayRuns := f.RelayRuns || s.wait.first == NotLinked
	return closedFromAfar(f) && (!f.Relayed || relayRuns)
}

// patienceForExit returns how long to wait if more than the break suggests that the peer's process is gone.
//
// A verdict that the peer is dead is not enough, because its gossip has broken together with the carrier.
func (s *Session) patienceForExit(f SessionFacts) (patience time.Duration, ok bool) {
	// An exit closes all sockets of a process, and only those with unread data are reset.
	anyClosed := f.LastFIN.After(f.BrokeAt.Add(-Heard))
	// A relay passes on a close as such, but a proxy's says something only together with a verdict.
	peerClosed := anyClosed && (!f.Proxied || f.Path.Vanished)
	portClosed := s.wait.first == Refused || f.Path.Refuses
	switch {
	case !s.mayHaveExited(f):
		return 0, false
	case closedByPeer(f):
		return afterDirectFIN, true
	case portClosed, peerClosed:
		return afterSignOfExit, true
	}
	return 0, false
}

// closedByPeer reports whether the peer's own host has closed a working carrier.
func closedByPeer(f SessionFacts) bool { return closedFromAfar(f) && f.Break == FIN && f.direct() }

// closedFromAfar reports whether a working carrier was closed or reset. After a long silence that means nothing, because
// waking often brings a reset.
func closedFromAfar(f SessionFacts) bool {
	return f.Detached && f.Break != Lost && f.BrokeAt.Sub(f.LastRead) <= longSilence
}

// ending returns why the connection ends now, if it does.
func (s *Session) ending(now time.Time, f SessionFacts, step Step) Ending {
	switch {
	case !step.Waiting:
		return Continues
	case f.Caller && f.Path.Removed:
		return OwnLoss // a provider that cannot be reached has not heard of it either
	case f.Attaching:
		return Continues
	case f.Detached && f.Path.GoneAt.After(f.Began), s.peerExited(f), s.failsOver(now, f):
		return PeerGone
	}

	// An idle provider waits too, because a request may have been lost with the carrier. An idle caller waits until its
	// new calls go elsewhere, because one may be beginning at this moment.
	beingReplaced := f.Detached && now.Before(f.BrokeAt.Add(replaceTime))
	mayGetCalls := !f.Stopping && (!f.Caller || beingReplaced)
	if worthWaiting := f.Busy || f.Undelivered || mayGetCalls; worthWaiting && now.Before(step.Until) {
		return Continues
	}
	if closedFromAfar(f) {
		return PeerGone
	}
	return TimedOut
}

// peerExited reports whether the peer has closed its socket and its port. Other refusals do not count, because firewalls
// and foreign LANs refuse too.
func (s *Session) peerExited(f SessionFacts) bool {
	return closedByPeer(f) && s.wait.first == Refused
}

// failsOver reports whether the calls should move to another provider, because that one can be reached and this one cannot.
func (s *Session) failsOver(now time.Time, f SessionFacts) bool {
	return s.wait.alternative && (s.wait.failures > 0 || !now.Before(failoverAt(f)))
}

func failoverAt(f SessionFacts) time.Time { return f.BrokeAt.Add(failoverTime + f.Handshake) }

// keepAlive adds what a working carrier should send. An idle connection sends nothing, because gRPC pings it.
func (s *Session) keepAlive(now time.Time, f SessionFacts, step *Step) {
	// gRPC does not ping while it receives, but the provider must still hear from its caller.
	mute := f.Caller && now.Sub(s.wrote) > Ping+probeTime
	step.Receipt = f.OwesReceipt || mute

	if f.Caller && f.Busy && s.used && now.Sub(f.LastRead) >= probeAfter && now.Sub(s.probed) >= probeEvery {
		step.Probe = true
		s.used = false
		s.probed = now
	}
	if s.probed.After(f.LastRead) && f.Busy {
		step.Again = s.overdue(f).Add(time.Millisecond)
	}
}

// moves reports whether to replace a working carrier in the hope of a better path. An idle one is not worth a handshake.
func (s *Session) moves(f SessionFacts) bool {
	s.retry = s.retry && f.Relayed
	if !s.retry || !s.moveUseful || !f.Caller || !f.Busy || s.dial.running() {
		return false
	}
	s.retry = false
	return true
}

// recover adds what a waiting connection should do.
func (s *Session) recover(now time.Time, f SessionFacts, expectsPeer bool, step *Step) {
	// An idle caller does not record the break yet, so that a call that begins now gets a dial and can fail over.
	if f.Caller && !f.Busy && !f.Attaching {
		step.Again = earliest(step.Until, f.BrokeAt.Add(replaceTime))
		return
	}

	w := &s.wait
	began := w.since.IsZero()
	broke := closedFromAfar(f) && !w.broken
	if broke {
		*w = wait{broken: true}
	}

	// A carrier is closed when either end has found a new address.
	closed := f.Detached && !f.Attaching && !w.detached
	w.detached = w.detached || closed
	news := expectsPeer || s.retry || closed
	if began || broke || news {
		w.since = now
		w.failedAt = time.Time{}
		s.retry = false
	}

	if !f.Attaching {
		step.Again = step.Until
	}
	if !f.Caller {
		return
	}

	step.TestAlternative = broke
	if w.alternative && !f.Attaching {
		step.Again = earliest(step.Again, failoverAt(f))
	}
	if s.dial.running() {
		// A dial can hang for seconds on a path that has been replaced, and a break leaves no time for that.
		step.Interrupt = broke || (news && now.Sub(s.dial.began) > shortPause+f.Handshake)
		s.dial.interrupted = s.dial.interrupted || step.Interrupt
		return
	}
	if _, hurried := s.patienceForExit(f); f.Yields && w.failures > 0 && !hurried {
		return
	}

	if next := w.failedAt.Add(s.pause(f)); now.Before(next) {
		step.Again = earliest(step.Until, next)
		return
	}
	step.Dial = true
	explained := f.Path.Deaf || f.Path.Doubted || now.Sub(f.LastRead) > longSilence
	step.Stalled = began && !f.Detached && !explained
}

// pause returns the time between the latest failed dial and the next.
func (s *Session) pause(f SessionFacts) time.Duration {
	beyondLimit := s.wait.failedAt.Sub(f.LastRead.Add(Limit))
	longest := min(max(beyondLimit/pauseGrowth, shortPause), longPause)
	return min(max(s.wait.failedAt.Sub(s.wait.since), firstPause), longest)
}

func earliest(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
