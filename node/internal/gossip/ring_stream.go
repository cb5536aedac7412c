package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/liveness"
	"github.com/g2g-net/g2g/pki"
)

// In an idle network, a node follows its successor, which then answers the ring probe every round without being asked.
// One small packet does the work of a call. A stream lasts only while both ends are idle, so all failures are
// confirmed and refuted with probes. Any probe from the follower ends it.

const (
	// streamGrace is how late a streamed heartbeat may be. The probe that follows has that much less time, so a failure is
	// noticed as soon as without the stream.
	streamGrace = 100 * time.Millisecond

	followSpacing = doubtLasts       // between attempts, because the successor may not be idle yet
	streamLife    = 10 * time.Minute // so that a stream does not keep a replaced connection open
)

// A Follow asks a peer for a stream of heartbeats, and replaces the previous stream. The driver passes each response to
// [Machine.Streamed], and reports no failure.
type Follow struct {
	To        pki.ID
	Addresses []string // see view.Paths
	Request   ProbeRequest
}

// A StreamedHeartbeat is the next response on the stream of this node's follower.
type StreamedHeartbeat struct {
	To       pki.ID
	Response ProbeResponse
}

// following is the receiving end of a stream.
type following struct {
	id      pki.ID    // zero while this node probes its successor
	overdue time.Time // when it probes again; zero before the first heartbeat
	asked   time.Time // the last attempt
}

// follower is the sending end of a stream.
type follower struct {
	id             pki.ID // zero if there is none
	recordSequence uint16 // as in a ProbeRequest
	began          time.Time
	sent           time.Time
	due            time.Time // the next heartbeat is sent by then, even without a round
}

// ringPace returns the time between two streamed heartbeats. All members of an idle network agree on it.
func (m *Machine) ringPace() time.Duration { return max(m.ownRecord.Interval, checkInterval) }

// mayStream reports whether this node may be at either end of a stream. A node whose heartbeat is late may not,
// so that both of its neighbors watch for a stall. Neither may one that still needs probes to learn its threshold.
func (m *Machine) mayStream(now time.Time) bool {
	punctual := now.Sub(m.published) <= m.cfg.Period
	return m.pace.allFollow && m.idle(now) && punctual && m.detector.DirectLearned() && !m.left
}

// follow asks for a stream after the successor has answered a probe.
func (m *Machine) follow(now time.Time, id pki.ID) {
	e := m.view.Get(id)
	if id != m.ring.successor || e == nil || !m.mayStream(now) || now.Sub(m.following.asked) < followSpacing {
		return
	}
	m.following = following{id: id, asked: now}
	m.effects.Follow = &Follow{To: id, Addresses: m.Addresses(id), Request: ProbeRequest{RecordSequence: lowSequence(e.MemberRecord)}}
}

// follows reports whether a stream makes the ring probe of a peer unnecessary.
func (m *Machine) follows(now time.Time, id pki.ID) bool {
	return m.following.id == id && !m.following.overdue.IsZero() && m.mayStream(now)
}

// stopFollowing makes this node ignore the rest of its stream.
func (m *Machine) stopFollowing() { m.following = following{asked: m.following.asked} }

// Streamed handles a response on the stream of a [Follow].
func (m *Machine) Streamed(now time.Time, from pki.ID, resp ProbeResponse) {
	m.tick(now)
	if from != m.following.id {
		return
	}
	m.NoteHeard(now)
	m.detector.HeardAnswer(now, from, time.Time{})
	m.following.overdue = now.Add(m.ringPace() + streamGrace)
	m.probed(now, &call{to: from, begun: now}, resp)
	if resp.Suspected {
		m.resumeProbes(now, 0) // the call refutes the suspicion
	}
}

// resumeProbes sends the ring probe in place of a stream that has already been silent for the time late.
func (m *Machine) resumeProbes(now time.Time, late time.Duration) {
	m.stopFollowing()
	m.ring.next = now
	m.probeSuccessor(now, late)
}

// AcceptFollower starts a stream to a member, unless this node is not idle. It replaces the previous follower, which
// returns to probes.
func (m *Machine) AcceptFollower(now time.Time, from pki.ID, req ProbeRequest) bool {
	m.tick(now)
	if !m.mayStream(now) || !liveness.Monitored(m.view.Get(from)) {
		return false
	}
	m.follower = follower{id: from, recordSequence: req.RecordSequence, began: now}
	m.streamHeartbeat(now)
	m.follower.sent = time.Time{} // the next round sends one too, so that the others coincide with heartbeats
	return true
}

// Follower returns the member to which this node streams its heartbeats, or zero once that stream must end.
func (m *Machine) Follower() pki.ID { return m.follower.id }

// streamEarly sends the next heartbeat in a round, if it is almost due.
func (m *Machine) streamEarly(now time.Time) {
	if !m.follower.id.IsZero() && now.Sub(m.follower.sent) >= m.ringPace()-2*roundSlack {
		m.streamHeartbeat(now)
	}
}

// streamHeartbeat sends this node's heartbeat to its follower, or ends the stream.
func (m *Machine) streamHeartbeat(now time.Time) {
	f := m.follower
	resp := m.probeResponse(now, f.recordSequence)
	resp.Suspected = m.doubts(f.id)
	continues := m.mayStream(now) && !resp.Suspected && now.Sub(f.began) < streamLife
	if continues || resp.Suspected {
		m.effects.Streamed = &StreamedHeartbeat{To: f.id, Response: resp}
	}
	if !continues {
		m.follower = follower{}
		return
	}

	m.follower.recordSequence = lowSequence(m.ownRecord)
	m.follower.sent = now
	m.follower.due = now.Add(m.ringPace() + streamGrace/2) // normally, a heartbeat comes first

	// The stream stands for the follower's probes. If it does not arrive, this node's successor reports the suspicion.
	m.pace.calledAt = now
	m.reach.noteInbound(now)
}

// doubts reports whether this node's calls to a server have failed, or another member's. A server that has a follower
// would not notice that the calls to it have stopped.
func (m *Machine) doubts(id pki.ID) bool {
	e := m.view.Get(id)
	return liveness.Monitored(e) && (e.Unreachable || m.detector.Suspects(id))
}
