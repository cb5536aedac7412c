package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/liveness"
)

// evaluate runs the failure detector, and a maintenance round if one is due.
func (m *Machine) evaluate(now time.Time) {
	recheckIn := m.detector.Check(now, m.published)
	if !now.Before(m.nextRound) {
		m.nextRound = now.Add(m.checkSpacing(now) + roundSlack) // or earlier with a heartbeat, so that rounds rarely need their own turn
		m.maintain(now)
	}
	m.nextCheck = m.nextRound
	if recheckIn > 0 {
		m.nextCheck = earliest(m.nextCheck, now.Add(recheckIn))
	}
}

// maintain does the periodic work that is not urgent. Several steps draw random numbers, so their order
// determines the outcome of a seeded run.
func (m *Machine) maintain(now time.Time) {
	for _, id := range m.view.Expire(now) {
		m.forget(now, id)
	}
	if m.view.Full() {
		m.crowded = now
	}
	m.detector.Partial = !m.Whole(now)

	m.reportForgotten(now)
	m.leaves.maintain(now)
	m.pinRelays(now)
	m.tendPins(now)
	m.pruneLinks()
	m.expireOldPeers(now)
	m.sweep()

	if m.mayDial(now) {
		m.tendSample(now)
		m.seekActive(now)
		m.askUnreachable(now)
		m.reach.verifyObserved(now)
		m.reach.testReach(now)
		if m.optionalDialsDue(now) {
			m.dialCache(now)
			m.dialNewcomers(now)
			m.probeOldPeer(now)
			m.dialSeedAddresses(now)
			m.keepDirectPeers(now)
			m.spreadClient(now)
			m.measure(now)
		}
	}

	m.records.crossCheck(now)
	m.checkPace(now)
	m.answerSilence(now)
	m.reach.tendRelays(now)
	m.reportOrder()

	if !now.Before(m.nextPrune) {
		m.nextPrune = now.Add(time.Minute)
		m.cache.refresh(now, m.view)
		m.detector.Prune()
		m.records.prune(now)
		m.absent.refreshAdmissions(now)
	}

	m.records.settleOverdue(now)
	m.absent.reportMissing(now)
	m.absent.inquire(now)
	m.absent.saveAdmissions(now, false)
	m.records.saveBroadcasts(now, false)
	if m.cache.dirty && !now.Before(m.cache.nextSave) {
		m.saveCache(now)
	}
}

// saveCache has the address cache saved at the end of this turn.
func (m *Machine) saveCache(now time.Time) {
	m.cache.nextSave = now.Add(saveSpacing)
	m.effects.Save.AddressCacheChanged = true
}

// reportForgotten emits an event for each dead peer that is no longer listed, so that an alert on
// their number does not clear without explanation.
func (m *Machine) reportForgotten(now time.Time) {
	for _, e := range m.view.Lost() {
		m.emit(KindForgotten, Warning, e.ID, "no longer tracked after being dead for %s",
			now.Sub(e.Since).Round(time.Second))
		m.effects.Events[len(m.effects.Events)-1].Name = e.Name
	}
}

// askUnreachable probes one unreachable peer whose heartbeats still arrive through others, if its
// backoff has ended. Otherwise, only the heartbeat age could reveal its failure.
func (m *Machine) askUnreachable(now time.Time) {
	if !m.unreachable {
		return
	}
	m.unreachable = false // the loop sets it again if some peer is still unreachable
	for _, e := range m.view.Entries() {
		m.unreachable = m.unreachable || e.Unreachable
		if !e.Unreachable || !liveness.Monitored(e) || m.detector.Suspects(e.ID) {
			continue
		}
		if state := m.peerState(e.ID); !state.joining && m.dialDue(now, state) {
			m.sendProbe(now, e)
			return
		}
	}
}
