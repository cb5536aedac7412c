package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// Receive returns the response to a member's request. The caller has checked that the member's mode
// permits the request.
func (m *Machine) Receive(now time.Time, from pki.ID, req Message) Message {
	m.tick(now)
	m.NoteHeard(now)
	m.detector.Heard(now, from)
	m.calledBy(now, from, req)

	switch req := req.(type) {
	case JoinRequest:
		return m.receiveJoin(now, from, req)
	case ExchangeRequest:
		return m.receiveExchange(now, from, req)
	case PushRequest:
		m.records.takeRecords(now, from, req.Records, req.Hashes)
		m.leaves.fallBack(now, req.FullLeaves)
		m.leaves.takeNotices(now, from, req.LeaveNotices)
		m.learnAll(now, from, req.MemberRecords)
		m.applyHeartbeats(now, from, false, req.Heartbeats, nil, req.MemberRecords)
		if req.Reached { // after the heartbeats, which may bring a peer within its limit
			for _, c := range req.MemberRecords {
				m.takeSighting(now, c.ID)
			}
		}
		m.absent.takeAbsences(now, from, req.Absences)
		if req.Parted {
			m.linkDropped(now, from)
		}
		return PushResponse{}
	case ProbeRequest:
		return m.receiveProbe(now, from, req)
	case HintRequest:
		resp := m.receiveHint(now, from, req.Hints, false)
		m.addSuspectsLeaves(now, req.Hints, &resp)
		resp.Hints = m.detector.HintsFor(now, from, req.Hints)
		return resp
	case PingRequest:
		return PingResponse{} // transport answers pings itself, so that they do not wait for a turn
	case ReachRequest:
		return ReachResponse{} // a real node's driver dials the address; only simulations get here
	case PullRequest:
		return m.records.receivePull(now, from, req)
	case SignatureRequest:
		return SignatureResponse{Full: m.ownSummary.Full()}
	}
	panic("gossip: received a message that is not a request; package wire should have rejected it")
}

// Reply handles the response to a call.
func (m *Machine) Reply(now time.Time, id uint64, resp Message) {
	m.tick(now)
	c := m.calls[id]
	if c == nil {
		return
	}
	delete(m.calls, id)

	m.NoteHeard(now)
	m.renewal.accepted = true
	m.records.clearRejection(now, c.to)
	m.detector.HeardAnswer(now, c.to, c.begun)

	state := m.peerState(c.to)
	state.known = !m.reach.relayed(now, c.to)
	m.recordRoundTrip(now, c)
	if state.failures > 0 { // otherwise, keep the backoff of a peer that declined to be active
		state.resetBackoff()
	}
	state.backlog = backlog{}
	state.warm = true
	m.cache.noteSuccess(c.to)
	m.reached(now, c.to)

	switch resp := resp.(type) {
	case JoinResponse:
		m.joinAnswered(now, c, resp)
	case ExchangeResponse:
		state.exchanging = false
		m.exchanged(now, c, resp)
		m.cfg.Spare.recycle(c.held)
	case PullResponse:
		m.records.pulled(now, c, resp)
	case ProbeResponse:
		m.probed(now, c, resp)
		m.follow(now, c.to)
	case HintResponse:
		m.hinted(now, c, c.req.(HintRequest), resp)
	case PingResponse:
		m.latencies.Answered(now, c.to, resp.RTTs)
	case ReachResponse:
		m.reach.dialedBack(now, c, resp)
	}

	m.detector.Decide(now)
}

// Fail handles a failed call.
func (m *Machine) Fail(now time.Time, id uint64, how Failure) {
	m.tick(now)
	c := m.calls[id]
	if c == nil {
		return
	}
	delete(m.calls, id)

	if how == Backlogged {
		m.noteBacklog(now, c.to)
		how = Unanswered
	}

	state := m.peerState(c.to)
	switch req := c.req.(type) {
	case JoinRequest:
		m.joinFailed(now, c, req)
	case ExchangeRequest:
		state.exchanging = false
		state.broughtNothing()
	case ReachRequest: // its failure does not count against the peer
		m.reach.reachUnanswered(now, c, req.Address)
		return
	case PingRequest:
		m.latencies.Answered(now, c.to, nil)
	case PushRequest:
		defer m.retryAnnounce(now, c, req)
	case PullRequest:
		defer m.records.pullFailed(now, c)
	}

	if m.timeoutWasTooShort(now, c, how) {
		m.reportFailure(now, c, Congested)
		if !m.Probing(c.to) {
			m.Await(now, c.to) // to learn how long an answer takes now
		}
		return
	}

	state.warm = false
	mayBeRelaysFault := how == Absent && m.reach.relayed(now, c.to)
	if how == Congested || mayBeRelaysFault {
		how = Unanswered
	}
	if how == Unanswered && m.detector.Blames(c.begun) {
		state.next = now.Add(jittered(m.cfg.Random, firstRetry))
		m.reportFailure(now, c, how)
		return // this node may have been paused meanwhile
	}

	if how == Absent {
		m.records.noteStopped(now, c.to)
	}
	m.cache.noteFailure(c.to)
	state.failures++
	state.lastFailure = how
	state.delay = min(max(m.firstRetry(how), 2*state.delay), lastRetry)
	state.next = now.Add(jittered(m.cfg.Random, state.delay))
	m.reportFailure(now, c, how)

	if state.failures >= failuresAllowed || how != Unanswered {
		m.unreached(now, c.to)
	}
	if _, join := c.req.(JoinRequest); join && how == Absent {
		m.dialNext(now, state.next)
	}
}

// retryAnnounce repeats, once, a failed push of this node's member record to an active peer. If the
// connection came from an address that is gone, the peer cannot learn the new one otherwise.
func (m *Machine) retryAnnounce(now time.Time, c *call, req PushRequest) {
	if !c.again && !m.left && m.Active(c.to) && slices.Contains(req.MemberRecords, m.ownRecord) {
		m.send(now, c.to, PushRequest{MemberRecords: []*view.MemberRecord{m.ownRecord}}).again = true
	}
}

// reached records that this node can connect to a peer.
func (m *Machine) reached(now time.Time, id pki.ID) {
	if e := m.view.Get(id); e != nil && e.Unreachable {
		e.Unreachable = false
		m.latencies.PeersChanged()
		m.emit(KindReachable, Info, id, "connection restored")
		m.resumeLink(now, e)
	}
}

// unreached records that this node cannot connect to a peer.
func (m *Machine) unreached(now time.Time, id pki.ID) {
	if m.suspended { // the peer may be restarting too, and the next program finds that out for itself
		return
	}
	e := m.view.Get(id)
	if e == nil {
		m.deactivate(id)
		return
	}
	m.suspendLink(e)
	if !e.Unreachable && !e.State.Fallen() {
		e.Unreachable = true
		e.UnreachedAt = now
		m.unreachable = true
		m.latencies.PeersChanged()
		m.emit(KindUnreached, Warning, id, "cannot connect from this node; tried %v", e.Paths())
		if m.reach.otherFamily(e) {
			m.reach.doubtReach(id)
		}
	}
}
