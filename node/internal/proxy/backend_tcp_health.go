package proxy

import (
	"errors"
	"time"

	"github.com/g2g-net/g2g/node/internal/sockets"
)

var errNoListener = errors.New("nothing listens on its address")

// tcpHealth is what a route has learned about its TCP backend. It does no I/O, and reads no clock.
type tcpHealth struct {
	err         error     // why the backend is down; nil unless it is known to be
	failedAt    time.Time // when err became non-nil
	silentSince time.Time // when the first of the latest consecutive timeouts began; zero if there is none
	silentFor   time.Duration

	confirmed   bool          // the backend has listened or accepted a connection
	connectTime time.Duration // of the last successful connection

	longTrialAt time.Time // see trialTimeout

	table sockets.Presence // at the last poll

	// visible means that the table has shown the backend's listener. Only then does its absence prove anything, because a
	// port that NAT rules lead to never has one.
	visible bool
}

// working reports whether the backend is known to be up.
func (h *tcpHealth) working() bool { return h.confirmed && h.err == nil }

// closed reports whether the table shows that the backend is down, and so will also show its return.
func (h *tcpHealth) closed() bool { return h.visible && h.table == sockets.Absent }

// polled records the state in the table.
func (h *tcpHealth) polled(now time.Time, state sockets.Presence) {
	before := h.table
	h.table = state

	switch state {
	case sockets.Present:
		h.visible = true
		h.confirmed = true
		// A failure beside a listener has another cause, such as a firewall, so only a connection can end it.
		if before == sockets.Absent {
			h.clearFailure()
		}
	case sockets.Absent:
		if h.visible && h.err == nil {
			h.fail(now, errNoListener)
		}
	case sockets.PresenceUnknown:
		h.visible = false
		if errors.Is(h.err, errNoListener) {
			h.clearFailure()
		}
	}
}

// dialed records the result of a connection.
func (h *tcpHealth) dialed(began, now time.Time, err error) {
	if err != nil {
		h.fail(now, err)
		h.noteSilence(began, now, timedOut(err))
		return
	}

	if h.closed() { // the backend may have moved behind NAT rules; if not, the next poll finds it
		h.visible = false
	}
	h.confirmed = true
	h.connectTime = min(now.Sub(began), failoverTime-trialTime)
	h.clearFailure()
}

func (h *tcpHealth) fail(now time.Time, err error) {
	if h.err == nil {
		h.failedAt = now
	}
	h.err = err
}

func (h *tcpHealth) clearFailure() {
	h.err = nil
	h.silentSince = time.Time{}
	h.silentFor = 0
}

// noteSilence extends or ends the period in which all connections have timed out.
func (h *tcpHealth) noteSilence(began, now time.Time, silent bool) {
	if !silent {
		h.silentSince = time.Time{}
		h.silentFor = 0
		return
	}

	if h.silentSince.IsZero() {
		h.silentSince = began
	}
	h.silentFor = now.Sub(h.silentSince)
}

// trialTimeout returns how long a client's connection may take now, if the backend's connections time out and the caller has
// another provider. A backend with a name now and then gets time for a slow resolver and for dead addresses, or it might never
// recover.
func (h *tcpHealth) trialTimeout(now time.Time, hasName bool) time.Duration {
	timeout := trialTime + h.connectTime
	longTrialDue := now.Sub(h.failedAt) >= longTrialEvery && now.Sub(h.longTrialAt) >= longTrialEvery
	if !hasName || !longTrialDue {
		return timeout
	}
	h.longTrialAt = now
	return timeout + longTrialExtra
}

// result returns the health in the form of a check, or nil unless the backend is down. A failure makes it unhealthy after
// recheckEvery, so that a quick restart causes no event.
//
// The route is withdrawn only if the table will show the recovery. Otherwise, only a client can show it, and callers
// send none to a withdrawn route while another provider is healthy. A listener that stays absent may have been replaced by
// NAT rules, so the withdrawal lasts at most withdrawTime.
func (h *tcpHealth) result(now time.Time) *checkResult {
	if h.err == nil {
		return nil
	}

	needsClients := !h.closed() || now.Sub(h.failedAt) >= withdrawTime
	result := &checkResult{err: h.err, failures: 1, unresponsive: h.silentFor >= acceptTime, needsClients: needsClients}
	if now.Sub(h.failedAt) >= recheckEvery {
		result.failures = maxFailures
	}
	return result
}
