package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// advanceHeartbeat produces the next heartbeat, unless the process is paused most of the time.
func (m *Machine) advanceHeartbeat(now time.Time) error {
	if m.detector.Halted(now) {
		return nil
	}
	if m.heartbeat.Sequence == view.HashChainLength {
		if err := m.newIncarnation(now); err != nil {
			return err
		}
	}
	m.heartbeat.Sequence++
	m.heartbeat.Link = m.hashChain.Link(m.heartbeat.Sequence)
	m.ownRecord.Proved(m.heartbeat)
	first := m.published.IsZero()
	m.published = now
	if first {
		m.queue(now, m.ID())
	}
	return nil
}

// Heartbeat returns this node's latest heartbeat with its current age. Its sequence is 0 before the first.
func (m *Machine) Heartbeat(now time.Time) view.Heartbeat {
	b := m.heartbeat
	if b.Sequence > 0 {
		b.Age = now.Sub(m.published)
	}
	return b
}

// ownEntry returns a view entry for this node, which is valid until the next call.
func (m *Machine) ownEntry() *view.Entry {
	m.scratch.me = view.OwnEntry(m.ownRecord, m.heartbeat, m.published)
	return &m.scratch.me
}

// applyHeartbeats handles a message's heartbeats and returns how many were new. Their indexes refer to held, and
// continue into memberRecords. A heartbeat that exceeds the message's remaining hash budget is skipped, so a lying peer
// wastes only the budget of its own message.
func (m *Machine) applyHeartbeats(now time.Time, from pki.ID, isResponse bool, heartbeats []IndexedHeartbeat,
	held []*view.Entry, memberRecords []*view.MemberRecord,
) (news int) {
	budget := uint64(maxHashes)
	for _, b := range heartbeats {
		var e *view.Entry
		switch {
		case b.Index < len(held):
			e = m.view.Still(held[b.Index])
		case b.Index-len(held) < len(memberRecords):
			e = m.view.Get(memberRecords[b.Index-len(held)].ID)
		}
		cost := e.Steps(b.RecordSequence, b.Heartbeat)
		if cost > budget {
			continue
		}
		budget -= cost
		switch m.applyHeartbeat(now, from, isResponse, e, b) {
		case view.Advanced, view.Revived:
			news++
		case view.FalseLink, view.Known, view.Unheld:
		}
	}
	return news
}

// applyHeartbeat handles one heartbeat of the peer e, which may be nil.
func (m *Machine) applyHeartbeat(now time.Time, from pki.ID, isResponse bool, e *view.Entry, b IndexedHeartbeat) view.HeartbeatVerdict {
	if e == nil {
		return view.Unheld
	}
	if !e.Server() && e.ID != from {
		return view.Unheld // no peer passes on a client's heartbeat
	}

	previouslySeen := e.Seen
	var age time.Duration
	if e.HeartbeatSequence < b.Sequence {
		age = e.Completed(now) // before the update
	}

	verdict := e.Advance(now, b.RecordSequence, b.Heartbeat)
	if isResponse && m.detector.Slack() == 0 && (verdict == view.Advanced || verdict == view.Revived) {
		e.Relied()
	}

	switch verdict {
	case view.Advanced:
		m.detector.Progressed(now, e, age, previouslySeen)
	case view.Revived:
		m.revive(now, e)
	case view.FalseLink:
		m.alarm(now, &m.peerState(from).lastAlarm, alarmSpacing, KindMisbehaved, Warning, from,
			"sent a heartbeat for %s that failed hash chain verification", e.Name)
	case view.Known, view.Unheld:
	}
	return verdict
}

// revive marks a peer with a new heartbeat as alive, if the failure detector accepts its return.
func (m *Machine) revive(now time.Time, e *view.Entry) {
	if !m.detector.Returns(now, e) {
		m.effects.Links = m.effects.Links || e.State == view.Dead
		return
	}
	formerState, ok := m.resurrect(now, e)
	if !ok {
		return
	}

	m.aliveChanged(now)
	m.absent.noteReturn(now, e)
	if state := m.peerStates[e.ID]; state != nil {
		state.resetBackoff()
	}

	detail := "heartbeat received (was " + formerState.String() + ")"
	if formerState == view.Unheard {
		detail = "first heartbeat received"
	}
	m.emit(KindAlive, Info, e.ID, "%s", detail)

	if formerState == view.Unheard {
		m.detector.Came(now)
		m.latencies.Came(e)
		m.hastenExchange(now)
	}
	if e.Mode == pki.Server {
		m.wake(now)
		m.cache.heard(now, e.MemberRecord, m.view)
		if formerState == view.Dead || !e.Instead {
			m.queue(now, e.ID)
		}
		if formerState == view.Dead && !m.Whole(now) {
			m.addSteps(1) // a partition may have ended, and its sides have dropped each other from their samples
		}
		m.resumeLink(now, e)
	}
}
