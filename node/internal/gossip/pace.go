package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/liveness"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

const (
	calmIntervals     = 6                 // gossip intervals between exchanges while a full view is calm
	idleIntervals     = 10                // the same while a whole view is idle
	calmAtMost        = 10 * time.Second  // upper limit for both, unless the interval is longer
	followFactor      = 3                 // stretches an idle interval further if all members have FeatureFollow
	calmAfter         = time.Minute       // a view is calm or idle this long after the last change
	doubtLasts        = 10 * time.Second  // a view is not idle for this long after the last sign of a possible failure
	calmCheckInterval = 2 * checkInterval // between checks of a calm view

	quietActive  = 4               // active peers of a quiet node, at most
	quietRounds  = 10              // its intervals between dials that can wait
	quietTimeout = 2 * CallTimeout // for calls from or to it, because a radio may have to wake up
)

// pace holds what decides how often this node calls its peers.
type pace struct {
	changedAt time.Time // the last call of markChanged
	wokenAt   time.Time // the last call of wake
	doubtedAt time.Time // the last call of noteDoubt
	calledAt  time.Time // the last call from a server-mode peer
	idleSeen  time.Time // the last exchange with an idle partner
	allFollow bool      // this node and all running members in its view have FeatureFollow
	features  uint32    // as last published
	nextDials time.Time // when a quiet node next makes the dials that can wait
}

// exchangeInterval returns the time between this node's exchanges, which is longer while nothing
// changes. Probes detect failures then, and pushes carry the first change.
func (m *Machine) exchangeInterval(now time.Time) time.Duration {
	switch {
	case m.calm(now):
		return slowed(m.cfg.Interval, calmIntervals)
	case m.idle(now):
		return m.idleInterval(m.cfg.Interval)
	}
	return m.cfg.Interval
}

// idleInterval returns the time between the exchanges of an idle member with the given gossip interval. A member without
// FeatureFollow would not allow for the longer one in its failure threshold.
func (m *Machine) idleInterval(interval time.Duration) time.Duration {
	if m.pace.allFollow {
		return max(interval, followFactor*min(idleIntervals*interval, calmAtMost))
	}
	return slowed(interval, idleIntervals)
}

// relaxForIdlePeers raises the failure threshold for the slowest exchanges of an idle network.
func (m *Machine) relaxForIdlePeers(now time.Time) {
	m.detector.Relax(now, m.idleInterval(max(m.cfg.Interval, calmAtMost)))
}

// slowed multiplies an interval by factor, up to calmAtMost. It never shortens the interval.
func slowed(interval time.Duration, factor int) time.Duration {
	return max(interval, min(time.Duration(factor)*interval, calmAtMost))
}

// calm reports whether a full view has been stable. Its peers come and go, so few changes count.
//
// Exchanges can then slow down. Much of their cost is the heartbeats of peers that are not active, and the node
// does not depend on those, because it probes such peers directly.
func (m *Machine) calm(now time.Time) bool {
	return m.view.Full() && m.mode() == pki.Server && (m.pace.changedAt.IsZero() || now.Sub(m.pace.changedAt) >= calmAfter)
}

// idle reports whether a whole view has been stable, and the ring probe works.
func (m *Machine) idle(now time.Time) bool {
	return m.ring.answered && m.pace.undisturbed(now)
}

// undisturbed reports whether there has been no recent change, and no recent sign of a failure.
func (p *pace) undisturbed(now time.Time) bool {
	return now.Sub(p.wokenAt) >= calmAfter && now.Sub(p.doubtedAt) >= doubtLasts
}

// checkSpacing returns the time between checks while no peer is late. In a calm view, nothing is
// urgent, and only exchanges cost more than checks.
func (m *Machine) checkSpacing(now time.Time) time.Duration {
	if m.calm(now) && len(m.active.ids) >= fewActive {
		return calmCheckInterval
	}
	return checkInterval
}

// markChanged restores the normal rate of exchanges and checks, so that a change spreads quickly.
func (m *Machine) markChanged(now time.Time) {
	m.wake(now)
	m.pace.changedAt = now
	if m.nextRound.Sub(now) > checkInterval+roundSlack {
		m.nextRound = now.Add(roundSlack) // another active peer may be wanted
		m.nextCheck = earliest(m.nextCheck, m.nextRound)
	}
	if m.nextExchange.Sub(now) > 2*m.cfg.Interval { // scheduled while the view was calm
		m.nextExchange = now.Add(m.cfg.Interval)
	}
}

// wake restores the normal rate of exchanges in a whole view.
// A change of members, tags, services, tokens, roles or data does so, as does a broadcast.
func (m *Machine) wake(now time.Time) {
	m.endIdle(now)
	m.pace.wokenAt = now
}

// noteDoubt restores the normal rate of exchanges in a whole view for as long as a peer may have failed. A suspicion
// reaches every member, so if a refuted one counted as a change, it would keep the whole network busy for calmAfter.
// That load would cause the next.
func (m *Machine) noteDoubt(now time.Time) {
	m.endIdle(now)
	m.pace.doubtedAt = now
}

// endIdle brings the next exchange forward if it may have been scheduled at the idle pace.
func (m *Machine) endIdle(now time.Time) {
	if m.pace.undisturbed(now) && m.mode() == pki.Server && !m.view.Full() && !m.quiet() {
		m.nextExchange = earliest(m.nextExchange, now.Add(soonDelay))
	}
	if !m.follower.id.IsZero() {
		m.follower.due = earliest(m.follower.due, now.Add(soonDelay)) // which ends the stream
	}
}

// checkPace keeps the normal rate while the failure of some member would show only in heartbeat ages. It also
// publishes a member record if this node's feature flags have changed.
func (m *Machine) checkPace(now time.Time) {
	if m.features(now) != m.pace.features {
		_ = m.publish(now) // the next round tries again
	}

	needsAges := func(e *view.Entry) bool {
		if !liveness.Monitored(e) {
			return false
		}
		if e.Features&view.FeatureIdle == 0 {
			return true
		}
		return e.QuietPace() == 0 && e.Interval != m.ownRecord.Interval // ring probes do not cover it at this node's pace
	}
	skippedByRing := func(e *view.Entry) bool {
		unprobed := e.Unreachable || m.backlogged(now, e.ID)
		return unprobed && liveness.Monitored(e) && e.QuietPace() == 0
	}

	cannotFollow := func(e *view.Entry) bool {
		return e.Listed() && !e.State.Fallen() && e.Features&view.FeatureFollow == 0
	}

	m.pace.allFollow = m.ownRecord.Features&view.FeatureFollow != 0 && !slices.ContainsFunc(m.view.Entries(), cannotFollow)
	if slices.ContainsFunc(m.view.Entries(), skippedByRing) {
		m.noteDoubt(now)
	}
	if m.quiet() || m.ownRecord.Features&view.FeatureIdle == 0 || slices.ContainsFunc(m.view.Entries(), needsAges) {
		m.wake(now)
	}

	if m.idle(now) && now.Sub(m.pace.calledAt) > max(m.cfg.Interval, checkInterval)+roundSlack {
		m.nextExchange = now // a ring probe is missing, so peers may suspect this node
	}
	switch {
	case m.quiet() && now.Sub(m.pace.idleSeen) < 2*m.cfg.Interval:
		m.relaxForIdlePeers(now)
	case m.quiet(), m.idle(now):
		m.detector.Relax(now, m.exchangeInterval(now))
	}
}

// features returns this node's feature flags. It omits FeatureIdle in strict mode. It also omits the flags for idle
// networks that any of its clients lacks, because other members do not list those clients.
func (m *Machine) features(now time.Time) uint32 {
	const idleFlags = view.FeatureIdle | view.FeatureFollow
	features := uint32(view.Features)
	if m.cfg.Strict {
		features &^= view.FeatureIdle
	}
	if m.Whole(now) {
		for _, e := range m.view.Entries() {
			if !e.Server() && e.Listed() && !e.State.Fallen() {
				features &^= idleFlags &^ e.Features
			}
		}
	}
	if m.cfg.Shares && m.mode() == pki.Server {
		features |= view.FeatureShares
	}
	return features
}

// isRenewal reports whether a member record only renews a running member's hash chain or certificate. In a large
// network, some member does that every few minutes.
func isRenewal(before *view.Entry, c *view.MemberRecord) bool {
	if !running(before) {
		return false
	}
	newCertificate := before.Epoch != c.Epoch
	newHashChain := before.Incarnation != c.Incarnation
	return newCertificate != newHashChain // a restart renews both
}

// isRestart reports whether a member record comes from a later start of the member than the record before it.
func isRestart(before *view.Entry, c *view.MemberRecord) bool {
	return before.Epoch != c.Epoch && before.Incarnation != c.Incarnation
}

// quiet reports whether this node has asked to be called rarely. See [view.MemberRecord.QuietPace].
func (m *Machine) quiet() bool { return m.ownRecord.QuietPace() > 0 }

// quietPeer reports whether a peer has asked to be called rarely.
func (m *Machine) quietPeer(id pki.ID) bool {
	e := m.view.Get(id)
	return e != nil && e.QuietPace() > 0
}

// quieter reports whether a peer has asked to be called more rarely than this node has.
func (m *Machine) quieter(e *view.Entry) bool { return e.QuietPace() > m.ownRecord.QuietPace() }

// maxActive returns how many active peers this node accepts.
func (m *Machine) maxActive() int {
	if m.quiet() {
		return quietActive
	}
	return MaxActive
}

// optionalDialsDue reports whether this round may make the dials that a connected node can postpone.
func (m *Machine) optionalDialsDue(now time.Time) bool {
	connected := len(m.active.ids) > 0 && !m.reach.lacksRelay()
	if m.quiet() && connected && !m.detector.Starting(now) && now.Before(m.pace.nextDials) {
		return false
	}
	m.pace.nextDials = now.Add(quietRounds * m.cfg.Interval)
	return true
}
