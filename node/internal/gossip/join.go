package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// receiveJoin answers a member that introduces itself.
func (m *Machine) receiveJoin(now time.Time, from pki.ID, req JoinRequest) Message {
	resp := JoinResponse{MemberRecord: m.ownRecord, Heartbeat: m.Heartbeat(now), Observed: req.Observed}
	if req.MemberRecord.ID != from {
		return resp // already checked; a join introduces only the caller
	}

	if req.MemberRecord.OldRelease() {
		m.learn(now, from, req.MemberRecord) // only to take its revocation and report it; the transport refuses the call
		return resp
	}

	if req.Parted && req.MemberRecord.Mode == pki.Client {
		resp.MemberRecords = m.receiveParted(now, from)
		return resp
	}

	// A member's first join is urgent, so this is where the node records its admission.
	if req.Urgent {
		m.absent.recordMember(now, req.MemberRecord, true)
		if req.MemberRecord.Mode == pki.Server && req.Heartbeat.Sequence == 0 && !req.Active {
			return resp // it is withdrawn and about to exit
		}
	}

	verdict := m.learn(now, from, req.MemberRecord)
	fillsFreeSlot := req.Active && len(m.active.ids) < MaxActive
	if verdict == view.Full && (req.Urgent || fillsFreeSlot) {
		m.admitToFullView(now, from, req.MemberRecord)
	}
	if req.Sample {
		resp.MemberRecords = m.receiveStep(now, req.MemberRecord, verdict)
	}

	if req.Heartbeat.Sequence > 0 {
		m.applyHeartbeat(now, from, false, m.view.Get(from), indexed(0, req.MemberRecord, req.Heartbeat))
		m.met(now, from, req.Heartbeat)
	}

	if e := m.view.Get(from); e != nil {
		e.LastExchange = now
		if req.Active && e.Mode == pki.Server && !e.State.Fallen() {
			resp.Active = m.admitActive(now, from, req.Urgent)
		}
	}

	if req.Urgent {
		resp.MemberRecords = m.introduce(from) // a caller with enough active peers learns of others by exchanges
	}
	return resp
}

// admitActive activates a peer if a slot is free, and reports whether the peer is now active. An urgent request may
// displace another peer.
func (m *Machine) admitActive(now time.Time, id pki.ID, urgent bool) bool {
	switch {
	case m.mode() != pki.Server || m.left:
		return false
	case m.Active(id) || len(m.active.ids) < m.maxActive():
	case urgent && !now.Before(m.active.nextUrgent):
		m.active.nextUrgent = now.Add(urgentSpacing) // so that newcomers cannot displace everyone
		m.dropRandomLink(now)
	default:
		return false
	}
	m.activate(id)
	return true
}

// introduce returns a random selection of other live server-mode peers.
func (m *Machine) introduce(to pki.ID) (out []*view.MemberRecord) {
	entries := m.view.Entries()
	for _, i := range m.cfg.Random.Perm(len(entries)) {
		e := entries[i]
		if e.ID != to && e.Mode == pki.Server && e.State == view.Alive && len(out) < MaxIntroduced && e.Current(m.nextCheck) {
			out = append(out, e.MemberRecord)
		}
	}
	return out
}

// joinAnswered passes the response to a JoinRequest on, according to the request's purpose.
func (m *Machine) joinAnswered(now time.Time, c *call, resp JoinResponse) {
	switch req := c.req.(JoinRequest); {
	case req.Sample:
		m.stepped(now, c, resp)
	case req.Parted:
		m.parted(now, c, resp)
		return
	default:
		m.peerState(c.to).joining = false
		m.joined(now, c, resp)
		m.endServerWalk(now, c)
	}
	if resp.MemberRecord.ID == c.to {
		m.partUnlessActive(now, resp.MemberRecord)
	}
}

// joinFailed is joinAnswered for a call that has failed.
func (m *Machine) joinFailed(now time.Time, c *call, req JoinRequest) {
	switch {
	case req.Sample:
		m.endStep()
	case req.Parted:
		m.partingFailed(now, c)
	default:
		m.peerState(c.to).joining = false
		m.endServerWalk(now, c)
	}
}

// joined handles the response to a join.
func (m *Machine) joined(now time.Time, c *call, resp JoinResponse) {
	if m.left || resp.MemberRecord.ID != c.to {
		return
	}

	m.reach.observe(c.to, resp.Observed)
	if c.bridges && resp.Active && !resp.MemberRecord.OldRelease() {
		m.bridged(now, c.to)
	}

	if m.learn(now, c.to, resp.MemberRecord) == view.Full {
		m.admitResponder(now, resp)
	}
	m.takeJoinHeartbeat(now, c, resp)

	queuedBefore := len(m.outbox.pending)
	m.learnAll(now, c.to, resp.MemberRecords)
	m.cancelForwarding(now, queuedBefore)

	e := m.view.Get(c.to)
	if e == nil {
		if resp.Active {
			m.dropLink(now, c.to) // the view is full
		}
		return
	}

	e.LastExchange = now
	m.reached(now, c.to)

	state := m.peerState(c.to)
	accepted := resp.Active && !e.State.Fallen()
	switch {
	case accepted || m.mode() == pki.Client: // a client's links are one-way, so it needs no consent
		m.freeSlotForDirect(now, e)
		if m.Active(c.to) || len(m.active.ids) < m.maxActive() {
			m.activate(c.to)
		} else if m.mode() == pki.Server {
			m.dropLink(now, c.to) // other peers have taken the last slots meanwhile
		}
	case len(m.active.ids) < fewActive:
		state.next = now.Add(jittered(m.cfg.Random, firstRetry)) // it may just be rate-limiting this node's member record
	default:
		state.next = now.Add(jittered(m.cfg.Random, lastRetry)) // the peer has enough active peers; ask again later
	}

	if m.Active(c.to) || !m.calm(now) { // a calm view needs nothing from a peer that has declined
		m.scheduleExchange(now, c.to)
	}
	if len(m.active.ids) < soonActive {
		m.seekActive(now) // without waiting for the next check
	}
}

// takeJoinHeartbeat applies the responder's heartbeat in the response to a join.
func (m *Machine) takeJoinHeartbeat(now time.Time, c *call, resp JoinResponse) {
	if resp.Heartbeat.Sequence == 0 {
		return
	}
	m.applyHeartbeat(now, c.to, true, m.view.Get(c.to), indexed(0, resp.MemberRecord, resp.Heartbeat))
	if !m.detector.Outdated(now, c.begun) {
		m.met(now, c.to, resp.Heartbeat)
	}
}

// join introduces this node to a peer.
func (m *Machine) join(now time.Time, id pki.ID) { m.sendJoin(now, id, m.Greeting(now)) }

// sendJoin sends a request to become an active peer.
func (m *Machine) sendJoin(now time.Time, id pki.ID, req JoinRequest) *call {
	state := m.peerState(id)
	state.joining = true
	state.tried = now
	c := m.send(now, id, req)
	if m.busy(now) {
		m.effects.lastSend().Timeout = busyTimeout
	}
	return c
}

// Introduce stores the member records that an acceptor gave this joining node. They are saved at
// once, because a node that crashed without any address would stay isolated.
func (m *Machine) Introduce(now time.Time, from pki.ID, memberRecords []*view.MemberRecord) {
	m.learnAll(now, from, memberRecords)
	m.saveCache(now)
	if m.left { // the acceptor has no other record of a node that joins with a standing token
		m.send(now, from, JoinRequest{MemberRecord: m.ownRecord, Urgent: true})
		return
	}
	m.seekActive(now)
}

// Withdraw keeps a new machine out of gossip: it answers requests, but makes no heartbeats, calls
// only its acceptor and does not announce a leave. Peers record its admission but never list it.
func (m *Machine) Withdraw() { m.left = true }

// Meet adds a joining node that this acceptor has dialed back, given its member record and its
// response. Its addresses are not gossiped before this.
func (m *Machine) Meet(now time.Time, record *view.MemberRecord, resp JoinResponse) {
	m.absent.recordMember(now, record, true)
	if resp.Heartbeat.Sequence == 0 && !resp.Active {
		m.awaitNewcomer(now, record) // it is withdrawn and about to exit
		return
	}
	m.learn(now, record.ID, record)
	m.joined(now, &call{to: record.ID}, resp)
}

// Greeting returns the request with which this node introduces itself.
func (m *Machine) Greeting(now time.Time) JoinRequest {
	return JoinRequest{MemberRecord: m.ownRecord, Heartbeat: m.Heartbeat(now), Active: m.mode() == pki.Server, Urgent: len(m.active.ids) < fewActive}
}

// Introduction returns the member records for a joining node: this node's and some random peers'.
func (m *Machine) Introduction(joiner pki.ID) []*view.MemberRecord {
	others := m.introduce(joiner)
	return append([]*view.MemberRecord{m.ownRecord}, others[:min(len(others), MaxIntroduced-1)]...)
}
