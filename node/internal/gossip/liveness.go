package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/liveness"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

const (
	probeSpacing  = time.Second // between probes of a peer that may have recovered
	refuteSpacing = time.Second // between refutations of a suspicion of this node

	// In a full view, an active peer calls a few times within linkSilence.
	linkSilence = time.Minute
)

// Failure is how a call to a peer failed.
type Failure uint8

// The kinds of failures.
const (
	Unanswered Failure = iota // nothing came back in time, or the connection broke
	Declined                  // the peer responded with a rejection
	Absent                    // the connection was refused, because the port is closed or a firewall rejects it
	Congested                 // it timed out while application data kept moving between the two nodes
	Backlogged                // like Unanswered, but the host accepted a connection whose handshake did not finish
)

// Hint names a peer that seems to have failed.
type Hint = liveness.Hint

// detectorHost adapts the machine to the failure detector.
type detectorHost struct{ *Machine }

func (m detectorHost) Active() []pki.ID { return m.active.ids }

func (m detectorHost) Backlogged(now time.Time, id pki.ID) bool { return m.backlogged(now, id) }

func (m detectorHost) Probe(now time.Time, e *view.Entry, failed bool) {
	m.sendProbe(now, e)
	// After a failed call, the peer has already been silent for one full timeout, so the probe waits less. If the
	// path has only become slower, a late answer shows that.
	if probe := m.effects.lastSend(); failed && len(e.Relays) == 0 && !m.peerState(e.ID).roundTrips.slowPath() {
		probe.Timeout = max(ProbeTimeout, probe.Timeout/2, m.connectTime(now, e))
	}
}

func (m detectorHost) Suspect(now time.Time, to pki.ID, hints []Hint) {
	m.noteDoubt(now)
	m.send(now, to, HintRequest{Hints: hints})
	m.effects.lastSend().Timeout = m.responseTimeout(to)
}

// Refute pushes the latest heartbeats of live peers to a member that suspects them.
func (m detectorHost) Refute(now time.Time, to pki.ID, live []pki.ID) {
	req := PushRequest{Reached: true}
	for _, id := range live {
		req.addHeartbeat(now, m.view.Get(id))
	}
	if len(req.MemberRecords) > 0 {
		m.send(now, to, req)
	}
}

func (m detectorHost) Drop(now time.Time, e *view.Entry) { m.drop(now, e.ID) }

// Judged carries out the failure detector's change of a peer's state, and emits the event for it.
func (m detectorHost) Judged(now time.Time, e *view.Entry, why string) {
	m.aliveChanged(now)
	switch e.State {
	case view.Dead:
		m.markChanged(now)
		m.suspendLink(e)
		for _, id := range m.ring.quiet { // their next exchange would be too late to carry the verdict
			m.scheduleExchange(now, id)
		}
		if e.Reason == "silent" && e.Server() && m.mode() == pki.Server {
			m.absent.noteSilence(e.ID, m.detector.SilentSince(e))
		}
		m.emit(KindDead, Error, e.ID, "%s", why)
	case view.Late:
		m.emit(KindLate, Warning, e.ID, "%s", why)
	case view.Alive, view.Unheard, view.Left:
		m.emit(KindAlive, Info, e.ID, "heartbeat received (was late)")
	}
}

// addHeartbeat adds a peer's latest heartbeat and its member record, if they fit.
func (r *PushRequest) addHeartbeat(now time.Time, e *view.Entry) {
	if e == nil || e.State.Fallen() || e.HeartbeatSequence == 0 || !e.Current(now) ||
		len(r.MemberRecords) == MaxPushed || fillsMessage(r.MemberRecords) {
		return
	}
	r.Heartbeats = append(r.Heartbeats, indexed(len(r.MemberRecords), e.MemberRecord, e.Heartbeat(now)))
	r.MemberRecords = append(r.MemberRecords, e.MemberRecord)
}

// tick detects that the process was paused. Failures during the pause may be this node's own, and
// peers may have declared it dead, so it pushes its latest heartbeat.
func (m *Machine) tick(now time.Time) {
	m.records.noteTurn(now)
	if !m.Overslept(now) {
		return
	}
	halted := m.detector.Slept(m.Deadline(), now)
	if halted && !m.halted {
		m.emit(KindHalted, Error, m.ID(), "this process is repeatedly paused or starved of CPU; "+
			"heartbeats are suspended until it runs steadily again")
	}
	m.halted = halted
	if !m.Overloaded() { // otherwise, nearly every turn would push
		m.queue(now, m.ID())
	}
}

// Overslept reports whether the process was paused. If so, the driver should publish before the
// next input, or a waiting peer would receive a stale heartbeat.
func (m *Machine) Overslept(now time.Time) bool {
	return !m.left && liveness.Overslept(now.Sub(m.Deadline()))
}

// Broken records that the peer's host closed a connection that the peer had not shut down, as
// happens when a process exits. A peer that this node calls regularly is probed at once.
func (m *Machine) Broken(now time.Time, id pki.ID) {
	m.tick(now)
	if !liveness.Monitored(m.view.Get(id)) || m.left {
		return
	}
	state := m.peerState(id)
	if !m.reach.relayed(now, id) {
		state.closed = now
		m.detector.Closed(now, id)
	}
	if e := m.view.Get(id); liveness.Monitored(e) && m.Connected(id) && now.Sub(state.broken) >= probeSpacing {
		state.broken = now
		m.sendProbe(now, e)
		m.effects.lastSend().Fresh = true
	}
}

// sendProbe asks a peer for its latest heartbeat, with enough time to connect first.
func (m *Machine) sendProbe(now time.Time, e *view.Entry) {
	m.send(now, e.ID, ProbeRequest{RecordSequence: lowSequence(e.MemberRecord), Heartbeat: m.ownIndexedHeartbeat(now)})
	m.effects.lastSend().Timeout = max(m.responseTimeout(e.ID), m.connectTime(now, e))
}

// reportFailure reports an unanswered call to the failure detector. A refused connection counts as such
// only if the peer has answered before, or if other members suspect it too.
func (m *Machine) reportFailure(now time.Time, c *call, how Failure) {
	_, probe := c.req.(ProbeRequest)
	_, join := c.req.(JoinRequest)
	if how != Declined && !m.left {
		_, witnesses := m.detector.Against(c.to)
		state := m.peerState(c.to)
		m.detector.Failed(now, liveness.Call{
			To: c.to, Begun: c.begun, Probe: probe, Slow: join || how == Congested,
			Refused: how == Absent && (state.known || witnesses > 0), Closed: state.closed,
			Hidden: m.reach.mayLackRelay(now, c.to),
		})
	}
	if m.detector.Suspects(c.to) {
		m.noteDoubt(now)
	}
}

// probed handles the response to a probe.
func (m *Machine) probed(now time.Time, c *call, resp ProbeResponse) {
	if resp.Suspected && !m.follower.id.IsZero() {
		m.noteDoubt(now) // the next exchange brings the hints, and ends the stream that hid the missing calls
	}
	if resp.MemberRecord != nil && resp.MemberRecord.ID == c.to {
		// A suspect that has restarted needs its new record to prove its heartbeat. Ignoring that would make it seem stalled.
		if e := m.view.Get(c.to); m.detector.Suspects(c.to) && e != nil && resp.MemberRecord.Incarnation > e.Incarnation {
			e.WaiveRateLimit(now)
		}
		m.learn(now, c.to, resp.MemberRecord)
	}
	if resp.Heartbeat.Sequence > 0 {
		m.applyHeartbeat(now, c.to, true, m.view.Get(c.to), resp.Heartbeat)
	}
	switch e := m.view.Get(c.to); {
	case e == nil:
	case repeatsTombstone(e, resp.Heartbeat.Heartbeat):
		m.revive(now, e)
	case e.State == view.Dead:
		m.noteDeadAnswer(now, e, resp.Heartbeat.Heartbeat)
	case m.detector.Suspects(c.to):
		m.detector.Answered(now, e, c.begun, resp.Heartbeat.Heartbeat)
	case !m.detector.Outdated(now, c.begun):
		m.detector.Met(now, e, resp.Heartbeat.Heartbeat)
	}
}

// receiveProbe applies the caller's heartbeat and answers with this node's.
func (m *Machine) receiveProbe(now time.Time, from pki.ID, req ProbeRequest) Message {
	if from == m.follower.id {
		m.follower = follower{}
	}
	suspected := m.doubts(from) // before the heartbeat clears the suspicion
	if req.Heartbeat.Sequence > 0 {
		switch m.applyHeartbeat(now, from, false, m.view.Get(from), req.Heartbeat) {
		case view.Advanced, view.Revived, view.Known:
			m.met(now, from, req.Heartbeat.Heartbeat)
		case view.Unheld, view.FalseLink: // forged or for another member record, so it proves nothing
		}
	}
	resp := m.probeResponse(now, req.RecordSequence)
	resp.Suspected = suspected
	return resp
}

// probeResponse returns this node's heartbeat, with its member record if the caller holds a different one.
func (m *Machine) probeResponse(now time.Time, held uint16) ProbeResponse {
	resp := ProbeResponse{Heartbeat: m.ownIndexedHeartbeat(now)}
	if held != lowSequence(m.ownRecord) {
		resp.MemberRecord = m.ownRecord
	}
	return resp
}

// lowSequence returns the part of a member record's sequence that a probe carries.
func lowSequence(c *view.MemberRecord) uint16 {
	return uint16(c.Sequence) //nolint:gosec // low bits are meant
}

// ownIndexedHeartbeat returns this node's latest heartbeat at index 0, or zero if it has none.
func (m *Machine) ownIndexedHeartbeat(now time.Time) (b IndexedHeartbeat) {
	if m.heartbeat.Sequence > 0 {
		b = indexed(0, m.ownRecord, m.Heartbeat(now))
	}
	return b
}

// met passes the failure detector a heartbeat that came directly from its owner.
func (m *Machine) met(now time.Time, id pki.ID, heartbeat view.Heartbeat) {
	if e := m.view.Get(id); e != nil {
		m.detector.Met(now, e, heartbeat)
	}
}

// metIn calls met for the partner's own heartbeat in an exchange.
func (m *Machine) metIn(now time.Time, partner pki.ID, heartbeats []IndexedHeartbeat, held []*view.Entry) {
	for _, b := range heartbeats {
		if b.Index < len(held) && held[b.Index] != nil && held[b.Index].ID == partner {
			m.met(now, partner, b.Heartbeat)
			return
		}
	}
}

// takeSighting handles a member's report that it has reached a peer.
//
// Members pass such reports on, so one from just before a death keeps circulating until the peer is overdue. In a
// partial view, that takes minutes. A report therefore counts there only together with a recent heartbeat.
func (m *Machine) takeSighting(now time.Time, id pki.ID) {
	e := m.view.Get(id)
	if e == nil {
		return
	}
	recent := e.Age(now) <= e.Period+max(e.Interval, calmAtMost) // a running peer has called someone since
	if recent || m.Whole(now) {
		m.detector.SignOfLife(now, e, false)
	}
}

// receiveHint refutes the hints that it can, and passes the others to the failure detector.
func (m *Machine) receiveHint(now time.Time, from pki.ID, hints []Hint, inExchange bool) (resp HintResponse) {
	for i, h := range hints {
		e := m.view.Get(h.ID)
		if h.ID == m.ID() {
			m.noteDoubt(now)
			e = m.ownEntry()
			if !h.Stalled {
				m.reach.doubtReach(from) // the peer suspects this node because its calls fail
			}
		}
		if e == nil || !e.Server() || e.HeartbeatSequence == 0 || e.State.Fallen() || e.State == view.Unheard {
			continue
		}
		laterInSameChain := e.Incarnation == h.Incarnation && e.HeartbeatSequence > h.Sequence
		newer := e.Incarnation > h.Incarnation || laterInSameChain
		if newer {
			resp.refute(now, i, len(hints), h, e)
		}

		// The peer may have failed since an old heartbeat, and its process can exit right after any.
		exited := h.Exited && h.Incarnation == e.Incarnation
		refuted := newer && !exited && e.Age(now) <= min(e.Period, m.cfg.Period)/2
		if h.ID != m.ID() && !m.left && !refuted {
			m.detector.Reported(now, from, e, h, inExchange)
		}
	}
	return resp
}

// refute adds the heartbeat of e, which is newer than the hint h. It adds the member record too if the hint is about
// an earlier incarnation. The heartbeat's index then points past the hints, into r.MemberRecords.
func (r *HintResponse) refute(now time.Time, hintIndex, hintCount int, h Hint, e *view.Entry) {
	if len(r.Heartbeats) >= MaxHeartbeats {
		return
	}
	b := indexed(hintIndex, e.MemberRecord, e.Heartbeat(now))
	if e.Incarnation != h.Incarnation && !fillsMessage(r.MemberRecords) && e.Current(now) {
		b.Index = hintCount + len(r.MemberRecords)
		r.MemberRecords = append(r.MemberRecords, e.MemberRecord)
	}
	r.Heartbeats = append(r.Heartbeats, b)
}

// answerSilence sends this node's heartbeat to all of its active peers if their calls have stopped. Its port may be
// blocked. In a partial view, they cannot refute each other's suspicions, because few of their own neighbors list this
// node. After linkSilence, all of them know that it runs although it is unreachable.
func (m *Machine) answerSilence(now time.Time) {
	if !m.view.Full() || m.mode() != pki.Server || m.quiet() || m.busy(now) {
		return
	}

	silence := now.Sub(m.pace.calledAt)
	if silence > linkSilence || silence*time.Duration(len(m.active.ids)) < linkSilence {
		return
	}
	for i, id := range m.active.ids {
		if e := m.linked(i); e != nil && e.QuietPace() == 0 && !m.Probing(id) {
			m.sendProbe(now, e)
		}
	}
}

// answeredHints handles the hints in a response. If they name this node, peers may be unable to
// call it, so it announces itself.
func (m *Machine) answeredHints(now time.Time, from pki.ID, hints []Hint, inExchange bool) {
	m.receiveHint(now, from, hints, inExchange)
	for _, h := range hints {
		if h.ID == m.ID() && !h.Stalled && !now.Before(m.nextRefute) {
			m.nextRefute = now.Add(refuteSpacing)
			m.announceToActive(now)
		}
	}
}

// hinted handles the response to this node's hints.
func (m *Machine) hinted(now time.Time, c *call, req HintRequest, resp HintResponse) {
	m.leaves.takeNotices(now, c.to, resp.LeaveNotices)
	m.learnAll(now, c.to, resp.MemberRecords)
	held := lists.Map(req.Hints, func(h Hint) *view.Entry { return m.view.Get(h.ID) })
	m.applyHeartbeats(now, c.to, true, resp.Heartbeats, held, resp.MemberRecords)
	m.answeredHints(now, c.to, resp.Hints, false)
}
