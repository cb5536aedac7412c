package gossip

import (
	"cmp"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/liveness"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A ring is the state of the ring probe: once a round, every node probes its successor in the order
// of IDs. Exchanges go to random peers, so without this probe a stopped node could go several
// seconds without a call, and a node could wait as long for the incoming call that a verdict needs.
// In an idle network, a stream replaces the probe.
type ring struct {
	successor pki.ID    // zero if there is none
	answered  bool      // it has answered since it became the successor
	next      time.Time // earliest time of the next probe
	control   time.Time // when an idle node tests its own connectivity, unless the successor has answered
	quiet     []pki.ID  // the quieter peers before the successor, which this node watches too
}

// advanceRing does the work of the ring that is due between two rounds.
func (m *Machine) advanceRing(now time.Time) {
	passed := func(t time.Time) bool { return !t.IsZero() && !now.Before(t) }
	if passed(m.following.overdue) {
		// A probe that met the failure would have been sent a round trip before the heartbeat was due.
		m.resumeProbes(now, streamGrace+m.peerState(m.following.id).roundTrips.slowest)
	}
	if passed(m.follower.due) {
		m.streamHeartbeat(now)
	}
	if passed(m.ring.control) {
		m.ring.control = time.Time{}
		m.sendControl(now)
	}
}

// sendControl probes the quickest other peer while the ring probe is overdue. The answer shows that the fault is not this node's own.
func (m *Machine) sendControl(now time.Time) {
	var others []*view.Entry
	for i, id := range m.active.ids {
		if e := m.linked(i); liveness.Monitored(e) && id != m.ring.successor && !m.quieter(e) {
			others = append(others, e)
		}
	}
	if len(others) == 0 {
		m.nextExchange = now // with a quiet peer, perhaps
		return
	}
	byTimeout := func(a, b *view.Entry) int { return cmp.Compare(m.responseTimeout(a.ID), m.responseTimeout(b.ID)) }
	m.sendProbe(now, slices.MinFunc(others, byTimeout))
}

// probeSuccessor sends the ring probe if it is due, and takes the time late from its timeout. A partial view sends
// none, because its successor is not the true one: some nodes would be probed by many peers, and others by none.
func (m *Machine) probeSuccessor(now time.Time, late time.Duration) {
	if now.Before(m.ring.next) || m.mode() != pki.Server || m.busy(now) {
		return
	}

	previous := m.ring
	m.ring = ring{next: now.Add(m.cfg.Interval - 2*roundSlack)} // rounds may come this early
	if !m.Whole(now) {
		return
	}

	e, quiet := m.successor()
	for _, q := range quiet {
		m.ring.quiet = append(m.ring.quiet, q.ID)
		lastExchange := latest(q.HashAt, m.peerState(q.ID).exchanged)
		if now.Sub(lastExchange) >= q.QuietPace() {
			m.exchange(now, q.ID)
		}
	}

	if e == nil {
		return
	}
	m.ring.successor = e.ID
	m.ring.answered = previous.answered && previous.successor == e.ID
	if m.follows(now, e.ID) {
		return
	}

	m.stopFollowing()
	m.sendProbe(now, e)
	probe := m.effects.lastSend()
	probe.Timeout -= min(late, probe.Timeout/2)
	if m.idle(now) {
		m.ring.control = now.Add(probe.Timeout / 3)
	}
}

// successor returns the next peer by ID, or nil, and the peers before it that are quieter than this node. It skips the
// peers that are probed anyway because they are suspected or unreachable.
func (m *Machine) successor() (next *view.Entry, quiet []*view.Entry) {
	entries := m.view.Entries()
	first, _ := slices.BinarySearchFunc(m.view.IDs(), m.id, pki.ID.Compare)
	for i := range entries {
		switch e := entries[(first+i)%len(entries)]; {
		case !liveness.Monitored(e) || e.Unreachable || m.detector.Suspects(e.ID):
		case !m.quieter(e):
			return e, quiet
		default:
			quiet = append(quiet, e)
		}
	}
	return nil, quiet
}

// successorFirst adds the successor to the recipients of a report, so that the ring reaches the members
// that random choice misses.
func (m *Machine) successorFirst(ids []pki.ID) []pki.ID {
	if e, _ := m.successor(); e != nil && !m.ring.successor.IsZero() {
		return lists.ToFront(ids, e.ID)
	}
	return ids
}

// Connected reports whether this node keeps a connection to the peer in regular use: the peer is
// active, or is this node's successor and has answered.
func (m *Machine) Connected(id pki.ID) bool {
	answeringSuccessor := id == m.ring.successor && m.ring.answered
	return m.Active(id) || answeringSuccessor
}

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
