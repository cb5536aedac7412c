package direct

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/patience"
)

// This file detects that a direct connection has stalled: its flow is dropped, in one direction or both, although the
// peer can still be reached. Each end decides for itself.
//
// A firewall can let the hellos through, and drop the flow a few kilobytes later. Every attempt then succeeds, and
// every connection dies. A stall closes nothing: open calls keep the limits of package patience, so a wrong verdict
// costs only a detour.

const (
	// A connection is probed only while its silence is in this range. After a longer one, a NAT may have forgotten
	// the idle flow, which says nothing against the path.
	minSilence = time.Second
	maxSilence = patience.Ping + 5*time.Second

	// pingOverdue is the silence after which the keepalive ping of a connection for programs is missing.
	pingOverdue = patience.Ping + 2*time.Second

	// A connection for programs counts as used when its traffic has grown by one part in probeShare, or by maxUnprobed
	// bytes. Firewalls that classify flows act on young ones, and old ones then cost few probes.
	probeShare  = 16
	maxUnprobed = 64 << 10

	// The first probe after a use follows minSilence, and each further one waits for probeGrowth times as long. One
	// probe is not enough, because the response of a slow backend may be what the firewall drops.
	probeGrowth = 3

	answerTime  = 500 * time.Millisecond // for the peer to answer a probe, in addition to the round trip
	stallMargin = 2 * time.Second        // for TCP's first retransmissions
	maxCallTime = 30 * time.Second       // how long an unanswered probe causes calls to the peer
)

// Signs are what the transport knows about a direct connection and its peer.
type Signs struct {
	LastRead  time.Time     // when the connection last showed that it works
	PeerHeard time.Time     // when anything last arrived from the peer, on any connection
	RTT       time.Duration // an upper bound
	Outage    bool          // gossip cannot reach the peer, or this node has lost its own link
}

// An Action is what to do about a direct connection.
type Action uint8

// The results of [Session.Review].
const (
	Wait     Action = iota
	Probe           // send something that the peer must answer, and report the answer to [Session.Answered]
	CallPeer        // call the peer on another connection
	Abandon         // it has stalled during a backoff, so the calls that wait on it should start over
	FallBack        // like Abandon, but a backoff has just begun, so also replace all connections to the peer
)

// A watch follows the latest probe of a session. Only Review accesses it.
type watch struct {
	traffic uint64        // the session's traffic when the probe was sent
	pause   time.Duration // the silence before the next probe, unless the session is used again
	probed  time.Time     // when it was sent; zero once it has been answered
	since   time.Time     // see retransmittingSince; later data does not change it, because each direction backs off by itself
	reached time.Time     // when the peer was known to be reachable, although the answer was overdue
	stalled bool
	outage  time.Time // when Signs.Outage was last set
}

// Answered records the answer to a probe. s may be nil.
func (s *Session) Answered() {
	if s != nil {
		s.answered.Store(true)
	}
}

// Probing reports whether a probe is unanswered. Only the goroutine that calls Review may call it.
func (s *Session) Probing() bool { return !s.watch.probed.IsZero() }

// Review returns what to do about a direct connection now, and starts the backoff if it has stalled. Only one
// goroutine may call it, about once a second.
func (s *Session) Review(now time.Time, signs Signs) Action {
	w := &s.watch
	// Other data is no answer, because a firewall may drop only one direction.
	if answered := s.answered.Swap(false); answered {
		if w.stalled {
			s.manager.retractStall(s)
		}
		*w = watch{traffic: w.traffic, pause: w.pause}
	}

	if signs.Outage {
		w.outage = now
	}

	// A silence that includes an outage proves nothing, because the peer may have closed the connection unnoticed.
	excused := w.outage.After(signs.LastRead)
	switch {
	case w.stalled, excused:
		return Wait
	case s.Probing():
		return s.awaitAnswer(now, signs)
	case s.needsProbe(now, signs.LastRead):
		if s.usedSinceProbe() {
			w.pause = minSilence
		}
		w.pause = min(probeGrowth*w.pause, pingOverdue)
		w.probed = now
		w.since = s.retransmittingSince(now, signs.LastRead)
		w.traffic = s.traffic.Load()
		return Probe
	}
	return Wait
}

// needsProbe reports whether there is a reason to test a connection that has been silent since lastRead. Gossip is
// probed only when a new connection suggests a failed call, so that a quiet node sends nothing extra.
func (s *Session) needsProbe(now, lastRead time.Time) bool {
	silent := now.Sub(lastRead)
	if silent < minSilence || silent > maxSilence {
		return false
	}
	due := s.usedSinceProbe() || silent >= s.watch.pause
	if s.programs && due {
		return true
	}
	return s.manager.connectedSince(s, lastRead)
}

// usedSinceProbe reports whether the session has carried enough since its latest probe to warrant another. It is true
// before the first.
func (s *Session) usedSinceProbe() bool {
	traffic := s.traffic.Load()
	return traffic-s.watch.traffic >= min(traffic/probeShare, maxUnprobed)
}

// awaitAnswer decides whether an unanswered probe means a stall. An outage that gossip has missed silences a connection too,
// and TCP doubles its pauses. So once the peer is known to be reachable, the connection gets as long again as it
// has been silent.
func (s *Session) awaitAnswer(now time.Time, signs Signs) Action {
	w := &s.watch
	overdue := latest(w.probed, signs.LastRead).Add(signs.RTT + answerTime)
	if w.reached.Before(overdue) {
		if signs.PeerHeard.After(overdue) {
			w.reached = now
		} else if now.After(overdue) && now.Sub(overdue) < maxCallTime {
			return CallPeer
		}
		return Wait
	}
	outage := w.reached.Sub(w.since)
	if now.Sub(w.reached) < outage+signs.RTT+stallMargin {
		return Wait
	}
	w.stalled = true
	if isNew := s.manager.recordStall(s); isNew {
		return FallBack
	}
	return Abandon
}

// retransmittingSince returns the earliest time at which either end may have sent the data that is stuck.
func (s *Session) retransmittingSince(now, lastRead time.Time) time.Time {
	if s.programs || s.inbound() {
		return lastRead
	}
	// On a gossip connection, the edge only responds, so the trouble began with a request.
	if asked := s.asked.Load(); asked != 0 {
		return s.began.Add(time.Duration(asked))
	}
	return now
}

// connectedSince reports whether another connection with the peer of s has begun since the given time.
func (m *Manager) connectedSince(s *Session, since time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.ContainsFunc(m.sessions[s.peer], func(other *Session) bool { return other != s && other.began.After(since) })
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
