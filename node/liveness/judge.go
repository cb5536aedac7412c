// Package liveness decides which peers are late or dead. It performs no I/O: the caller supplies
// timestamped observations and sends the probes that the package requests.
package liveness

import (
	"fmt"
	"math/rand/v2"
	"slices"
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

// A suspicion is what this node holds against a peer.
type suspicion struct {
	id       pki.ID
	about    *view.Entry
	since    time.Time // a beat made later ends it
	until    time.Time // for a sign of life, once calls fail
	failures int       // calls without an answer, one after the other
	calls    int       // failed calls, including those that do not count toward failures
	failed   time.Time // when the last of them did
	refused  bool      // its host, or a firewall, refuses connections
	exited   bool      // its process appears to have exited, to this node or to a member
	answers  int       // without progress, past its limit
	stalled  bool      // a member found so
	passed   time.Time // when others were last told that it is there
	asked    time.Time
	asking   bool
	tellers  int
	members  []pki.ID // who told of it, then who was told
}

// gone reports whether the evidence is enough for a verdict without a grace period.
func (s *suspicion) gone() bool { return s.refused && s.exited }

// A fall is what stays of a verdict.
type fall struct {
	past        stale.Past
	since       time.Time // a beat made later shows that the peer is back
	incarnation uint64
	told        time.Time // when others were last told that it seems to fail
	stalled     bool      // what they were told
	exited      bool      // likewise
	verdict     Verdict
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

func (j *Judge) find(id pki.ID) (int, bool) {
	return slices.BinarySearchFunc(j.suspects, id, func(s *suspicion, id pki.ID) int { return s.id.Compare(id) })
}

// suspicion of a peer, or nil.
func (j *Judge) suspicion(id pki.ID) *suspicion {
	if i, ok := j.find(id); ok {
		return j.suspects[i]
	}
	return nil
}

// Suspects tells whether this node suspects a peer.
func (j *Judge) Suspects(id pki.ID) bool { return j.suspicion(id) != nil }

// Against is how many calls to a peer failed, and how many members suspect it, too.
func (j *Judge) Against(id pki.ID) (failures, members int) {
	if s := j.suspicion(id); s != nil {
		return s.failures, s.tellers
	}
	return 0, 0
}

// suspect begins a suspicion, or goes on with the one that there is.
func (j *Judge) suspect(now time.Time, e *view.Entry) *suspicion {
	i, ok := j.find(e.ID)
	if !ok {
		j.suspects = slices.Insert(j.suspects, i, &suspicion{id: e.ID, about: e, since: now})
	}
	return j.suspects[i]
}

// acquit ends a suspicion.
func (j *Judge) acquit(id pki.ID) {
	if i, ok := j.find(id); ok {
		j.suspects = slices.Delete(j.suspects, i, i+1)
	}
}

// Forget drops what is known of a peer that the view holds no more.
func (j *Judge) Forget(id pki.ID) {
	j.acquit(id)
	j.detector.Forget(id)
	delete(j.falls, id)
}

// A Call is one that had no answer.
type Call struct {
	To      pki.ID
	Begun   time.Time
	Probe   bool // of this judge's own
	Slow    bool // a handshake, which takes long on a busy machine
	Refused bool // nobody listens there, where the peer has answered before

	Closed time.Time // when the peer's host last closed a connection (see [Judge.Closed]); may be zero
}

// Failed takes a call without an answer.
func (j *Judge) Failed(now time.Time, c Call) {
	e, s := j.cfg.View.Get(c.To), j.suspicion(c.To)
	if s != nil && c.Probe {
		s.asking = false
	}
	if !Judgeable(e) || s == nil && OneWay(e) || !j.Counts(now, c) {
		return
	}
	s = j.suspect(now, e)
	s.calls++
	if !c.Closed.IsZero() && !e.Born().After(c.Closed.Add(refuteSlack)) {
		s.exit()
	}
	switch {
	case c.Refused && !s.gone():
		if s.failures == 0 {
			j.startGrace(now, s, c)
		}
		s.refused, s.failures, s.failed = true, enough, now
		if !s.exited {
			j.compare(now, s.id) // a refusal is too quick for the control probe that ask schedules
		}
	case s.refused || e.Born().After(c.Begun) || e.Direct.Shown.After(c.Begun) || s.failures > 0 && c.Begun.Before(s.failed) || !j.worked(now, c):
		// it proves no more, or nothing: the peer showed life after, it was under way with another, or this node may be cut off
	default:
		if s.failures++; s.failures == 1 {
			j.startGrace(now, s, c)
		}
		s.failed = now
	}
	j.conclude(now, s)
	if j.suspicion(c.To) == s && s.failures < enough && (!c.Probe || now.Sub(c.Begun) >= lookSoon) {
		j.ask(now, s) // but where calls fail at once Look does, or there would be no end
	}
}

// startGrace starts the grace period of a suspect after the first of a series of failed calls.
func (j *Judge) startGrace(now time.Time, s *suspicion, c Call) {
	if s.until.IsZero() || s.exited {
		s.since = latest(s.since, c.Begun)
	}
	s.until = j.refuteBy(now, s, c)
}

// Closed records that a peer's host closed a connection that the peer itself had not shut down.
// That is what the operating system does when a process exits. A firewall that rejects packets
// refuses connections just as the host of a killed process does, but it never closes one.
//
// Closed affects only a current suspicion. For later ones, the caller sets [Call.Closed].
func (j *Judge) Closed(now time.Time, id pki.ID) {
	if s := j.suspicion(id); s != nil && Judgeable(s.about) {
		s.exit()
		j.conclude(now, s)
	}
}

// exit records that the suspect's process appears to have exited. That is news even to the members
// that were told of the suspicion.
func (s *suspicion) exit() {
	if !s.exited {
		s.exited, s.members = true, s.members[:s.tellers]
	}
}

// refuteBy returns when the time of a suspect ends, whose first call has failed. The time runs while other members know of the suspicion: only
// they can refute it.
func (j *Judge) refuteBy(now time.Time, s *suspicion, c Call) time.Time {
	known := latest(s.since, c.Begun)
	if s.tellers == 0 {
		known = now.Add(askSoon) // they are told when the second call has failed
	}
	if j.cfg.View.Full() {
		return known.Add(refuteFar)
	}
	return known.Add(refuteTime)
}

// conclude finds a peer dead that does not answer, once another peer answered a call that began later. Where there is no other the refusal to
// connect shows that the network works.
func (j *Judge) conclude(now time.Time, s *suspicion) {
	if s.failures < enough {
		return
	}
	j.tell(now, s.hint(false))
	switch {
	case !s.gone() && !j.overdue(now, s.about) && !j.unrefuted(now, s):
	case j.answeredSince(s.failed, s.id), s.refused && !j.others(s.id):
		j.convict(now, s, stale.Silent)
	default:
		j.compare(now, s.id)
	}
}

// others tells whether peers are known beside one that are not dead.
func (j *Judge) others(id pki.ID) bool {
	return slices.ContainsFunc(j.cfg.View.Entries(), func(e *view.Entry) bool { return e.ID != id && Judgeable(e) })
}

// convict finds a peer dead.
func (j *Judge) convict(now time.Time, s *suspicion, why stale.Reason) {
	e := s.about
	f := j.fall(e.ID)
	f.verdict = j.verdictOn(now, s, why)
	f.past.Fell(now, e.Born(), why, j.detector.Own(e.ID, e.Period))
	f.since, f.incarnation = s.since, e.Incarnation
	j.detector.Fell(e.ID)
	text := fmt.Sprintf("%s, no heartbeat for %s", s.found(why), tenths(e.Age(now)))
	j.acquit(e.ID)
	j.cfg.View.Convict(now, e.ID, why.String())
	hint := s.hint(why == stale.Stalled)
	if hint.Stalled {
		j.tell(now, hint)
	}
	j.repeat(now, e, hint)
	j.cfg.Node.Judged(now, e, text)
}

// found says what a verdict stands on.
func (s *suspicion) found(why stale.Reason) string {
	switch {
	case why == stale.Stalled:
		return "stalled: still responding"
	case s.refused:
		return "silent: connection refused"
	}
	return "silent: not responding"
}

func tenths(d time.Duration) time.Duration { return d.Round(time.Second / 10) }

func (j *Judge) fall(id pki.ID) *fall {
	f := j.falls[id]
	if f == nil {
		f = &fall{}
		j.falls[id] = f
	}
	return f
}

// Returns tells whether a beat that was just heard brings a peer back that is dead, or that was never heard before. One of before its fall was only
// on its way for long.
func (j *Judge) Returns(now time.Time, e *view.Entry) bool {
	if limit := j.limitOf(e); limit > 0 && e.Age(now) > limit {
		return false
	}
	f := j.falls[e.ID]
	if e.State != view.Dead || f == nil {
		return true
	}
	return (f.incarnation != e.Incarnation || e.Born().After(f.since.Add(refuteSlack))) && f.past.Returns(now)
}

// Progressed takes a newer beat of a peer, that was as old as age and last seen at a time before.
func (j *Judge) Progressed(now time.Time, e *view.Entry, age time.Duration, seen time.Time) {
	if j.judged(e) {
		j.detector.Beat(e.ID, e.Incarnation, e.BeatSequence, e.Born())
		if seen.After(j.blind) {
			j.detector.Completed(e.ID, age)
		}
	}
	if s := j.suspicion(e.ID); s != nil && (e.Born().After(s.since.Add(refuteSlack)) || s.failures+s.answers+s.tellers == 0 && !j.overdue(now, e)) {
		if len(s.members) > 0 { // the suspicion has spread, and exchanges would bring the beat too late
			j.pass(now, e.ID, false)
		}
		j.acquit(e.ID)
	}
	if e.State == view.Late && !j.overdue(now, e) {
		j.late(now, e, false)
	}
}

// Told takes the word of a member that a peer fails. An exchange that only named the peer is not contradicted: its answer brings the newest beats. What a
// liar can make this node do is bounded.
func (j *Judge) Told(now time.Time, from pki.ID, e *view.Entry, h Hint, named bool) {
	if !Judgeable(e) || j.Starting(now) {
		return
	}
	s, exited := j.suspicion(e.ID), h.Exited && h.Incarnation == e.Incarnation
	// A timeout takes longer than these intervals, but a process can exit right after a call.
	recent := now.Sub(e.Direct.Shown) < askSpacing || s != nil && now.Sub(s.passed) < refuteTime
	if there := OneWay(e) || recent && !exited; there && !h.Stalled && !j.overdue(now, e) {
		if !named {
			j.refute(now, from, e.ID)
		}
		return
	}
	if s == nil {
		if !j.spread.follows(now) {
			return
		}
		s = j.suspect(now, e)
	}
	if !slices.Contains(s.members, from) && len(s.members) < mostMembers {
		s.members = slices.Insert(s.members, s.tellers, from)
		s.tellers++
	}
	s.stalled = s.stalled || h.Stalled
	if exited {
		s.exit()
	}
	j.tell(now, s.hint(h.Stalled))
	switch {
	case exited && s.refused:
		j.conclude(now, s)
	case now.Sub(s.asked) >= askSpacing:
		j.ask(now, s)
	}
}

// There takes a sign that a peer is there, though it may be that it cannot be called: it called this node, or a member reached it. Nobody is kept alive
// so past its limit.
func (j *Judge) There(now time.Time, e *view.Entry, called bool) {
	if e == nil || j.overdue(now, e) {
		return
	}
	s := j.suspicion(e.ID)
	if s != nil && s.gone() && !called {
		return // the member's report predates the exit
	}
	e.Direct.Shown = now
	if s == nil || s.failures+s.tellers == 0 || now.Sub(s.passed) < askSpacing {
		return
	}
	s.failures, s.calls, s.refused, s.passed = 0, 0, false, now
	if called {
		s.exited = false
		j.cfg.Node.Probe(now, e, false) // where it answers others will find that, too
	}
	j.pass(now, e.ID, called)
}

// Answered takes the answer of a suspect to a call that began at a time, and what it says itself of its newest beat.
func (j *Judge) Answered(now time.Time, e *view.Entry, begun time.Time, word view.Beat) {
	s := j.suspicion(e.ID)
	if s == nil {
		return
	}
	s.asking = false
	switch stuck := j.stuck(now, e, word); {
	case !Judgeable(e):
		j.acquit(e.ID)
	case stuck <= 0 && !j.overdue(now, e):
		j.acquit(e.ID)
		for _, id := range s.members[:min(s.tellers, mostTold)] {
			j.refute(now, id, e.ID)
		}
	case begun.After(j.blind):
		j.idle(now, s, s.stalled && stuck > askSoon)
	}
}

// idle notes that a peer answers without progress. One answer proves that where a member found it, too, and the peer was asked long after its limit.
func (j *Judge) idle(now time.Time, s *suspicion, proved bool) {
	s.failures, s.calls, s.refused, s.exited = 0, 0, false, false
	j.late(now, s.about, true)
	if s.answers++; s.answers >= enough || proved {
		s.since = now
		j.convict(now, s, stale.Stalled)
	}
}

// Met takes what a peer that was met by chance says of its newest beat. Where that is too old it is asked again.
func (j *Judge) Met(now time.Time, e *view.Entry, word view.Beat) {
	if !Judgeable(e) || e.BeatSequence != word.Sequence {
		return
	}
	e.Direct.Met = now
	s := j.suspicion(e.ID)
	if s == nil && j.Sees(now) {
		j.detector.Met(e.ID, word.Sequence, ownAge(now, e, word), e.Period)
	}
	if s == nil && j.stuck(now, e, word) > 0 {
		s = j.suspect(now, e)
		s.asked = now
		j.idle(now, s, false)
	}
}

// ownAge is the age of a peer's newest beat by its own word. It cannot be younger than the beat was seen here.
func ownAge(now time.Time, e *view.Entry, word view.Beat) time.Duration {
	return max(word.Age, now.Sub(e.Seen))
}

// stuck is for how long a peer by its own word has been past its limit without progress. No delay of gossip is in that word, so the limit is lower.
func (j *Judge) stuck(now time.Time, e *view.Entry, word view.Beat) time.Duration {
	if !Judgeable(e) || e.BeatSequence != word.Sequence || !j.Sees(now) {
		return 0
	}
	return ownAge(now, e, word) - j.detector.Direct(e.ID, e.Period)
}

func (j *Judge) late(now time.Time, e *view.Entry, late bool) {
	if late == (e.State == view.Late) {
		return
	}
	j.cfg.View.SetLate(now, e.ID, late)
	j.cfg.Node.Judged(now, e, fmt.Sprintf("no heartbeat for %s (threshold %s)", tenths(e.Age(now)), tenths(j.Limit(e))))
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
