package proxy

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/sockets"
)

// A node never connects to a TCP backend on its own, because some servers accept only one connection, and many log or
// count each. It learns their health from the connections of clients, and from the host's table of listeners.

const (
	// unknownEvery is the pause between two polls of a backend that the table does not cover. Its name may move to this host.
	unknownEvery = 30 * time.Second

	// trialTime is how much longer than its last successful connection a backend may take while its connections time
	// out, if the caller has another provider.
	trialTime = 300 * time.Millisecond

	// If the backend has a name, one such connection in longTrialEvery gets longTrialExtra more.
	longTrialEvery = 10 * time.Second
	longTrialExtra = time.Second

	// withdrawTime is how long a route relies on the table alone to show the return of its backend.
	withdrawTime = 30 * time.Second
)

// A ListenerTable returns the state of host:port or unix:/path without connecting, and the TCP address that listens.
type ListenerTable func(ctx context.Context, address string) (sockets.Presence, netip.AddrPort)

// watchTCP polls the table of listeners until ctx ends, and reports changes of the backend's health.
func (r *route) watchTCP(ctx context.Context, changed func(RouteStatus)) {
	var reported RouteStatus
	for {
		r.pollListener(ctx)
		if ctx.Err() != nil {
			return
		}

		tcp := r.tcpSnapshot()
		current := r.status()
		healthChanged := (current.Health == Unhealthy) != (reported.Health == Unhealthy)
		if healthChanged || current.Withdrawn != reported.Withdrawn {
			changed(current)
		}
		reported = current

		pause := checkEvery
		switch {
		case tcp.table == sockets.PresenceUnknown && current.Health != Failing:
			pause = unknownEvery
		case tcp.err != nil:
			pause = recheckEvery
		}
		select {
		case <-time.After(pause):
		case <-r.pollDue:
		case <-ctx.Done():
			return
		}
	}
}

// pollListener records what the table says about the backend. It returns the TCP address that listens, if there is one.
func (r *route) pollListener(ctx context.Context) netip.AddrPort {
	limited, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()

	state, address := r.listeners(limited, r.Address)
	if ctx.Err() == nil {
		r.updateTCP(func(h *tcpHealth) { h.polled(time.Now(), state) })
	}
	return address
}

// updateTCP changes the health of a TCP backend, and publishes the result.
func (r *route) updateTCP(change func(*tcpHealth)) {
	r.tcpMu.Lock()
	defer r.tcpMu.Unlock()

	change(&r.tcp)
	r.checked.Store(r.tcp.result(time.Now()))
}

func (r *route) tcpSnapshot() tcpHealth {
	r.tcpMu.Lock()
	defer r.tcpMu.Unlock()
	return r.tcp
}

// noteDial records the result of a connection to a TCP backend, which began at the given time. A failure does not count
// if ctx has ended, because the caller gave up.
func (r *route) noteDial(ctx context.Context, began time.Time, err error) {
	gaveUp := err != nil && ctx.Err() != nil
	if r.NoHealthCheck || gaveUp {
		return
	}

	r.updateTCP(func(h *tcpHealth) {
		wasWorking := h.working()
		wasFailing := h.err != nil
		h.dialed(began, time.Now(), err)
		if h.working() != wasWorking || (h.err != nil) != wasFailing {
			base.TrySend(r.pollDue, struct{}{})
		}
	})
}

// tunnelTimeout returns how long the tunnel of ctx may wait for a connection to the backend. Clients are the only probes of
// a backend whose host is down, so they wait little for it if they have an alternative.
func (r *route) tunnelTimeout(ctx context.Context) time.Duration {
	last := r.checked.Load()
	isTrial := last.health() == Unhealthy && timedOut(last.err) && inflight.HasAlternative(ctx)
	if !isTrial {
		return r.connectTimeout(ctx)
	}

	r.tcpMu.Lock()
	defer r.tcpMu.Unlock()
	return r.tcp.trialTimeout(time.Now(), r.hasHostName())
}

// checkTCP tests a TCP backend. It connects only if the table cannot answer, and the kind of test allows that.
func (r *route) checkTCP(ctx context.Context, kind testKind) error {
	limited, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	if err := r.awaitTurn(limited); err != nil {
		return err
	}
	defer r.endTurn()

	listener := r.pollListener(limited)
	h := r.tcpSnapshot()
	if h.table == sockets.Present && h.err == nil {
		r.reached.Store(&backendEnd{socket: r.Socket(), address: listener, sameHost: true}) // a connection would lead there
		return nil
	}

	isKnown := h.working() || h.closed()
	if kind == backgroundTest || (kind == readinessTest && isKnown) {
		return h.err
	}

	began := time.Now()
	err := r.connectAndClose(limited)
	r.noteDial(ctx, began, err)
	return err
}

// connectAndClose opens a connection to the backend, and sends no data other than a PROXY header.
func (r *route) connectAndClose(ctx context.Context) error {
	var source netip.Addr
	if r.perMember.Load() {
		source = sockets.CheckAddress
	}

	conn, err := r.dialFrom(ctx, source)
	if err != nil {
		return dialFailure(ctx, err)
	}
	if r.ProxyProtocol {
		_, _ = conn.Write(localProxyHeader())
	}
	_ = conn.Close()
	return nil
}

// dialFailure returns errConnectTimeout if the dial of ctx has timed out, and otherwise err, which may be nil. A timeout in
// the DNS lookup keeps its own error, which is more useful.
func dialFailure(ctx context.Context, err error) error {
	_, lookupFailed := errors.AsType[*net.DNSError](err)
	if err == nil || lookupFailed {
		return err
	}
	if os.IsTimeout(err) || errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
		return errConnectTimeout
	}
	return err
}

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

// A KnownBackend is what a route has learned about its TCP backend. The next program could not find that out without
// connecting, and would take a stopped backend for one behind NAT rules. Its JSON encoding passes between releases.
type KnownBackend struct {
	Service   string `json:"service"`
	Address   string `json:"address"`
	Visible   bool   `json:"visible"`
	Absent    bool   `json:"absent"` // from the table of listeners
	Confirmed bool   `json:"confirmed"`
	Failure   string `json:"failure"` // why it is down
	TimedOut  bool   `json:"timed_out"`
}

// KnownBackends returns what the TCP routes know about their backends.
func (r *Routes) KnownBackends() (known []KnownBackend) {
	for _, rt := range *r.table.Load() {
		if !rt.TCP() {
			continue
		}

		h := rt.tcpSnapshot()
		k := KnownBackend{Service: rt.Service, Address: rt.Address, Visible: h.visible, Absent: h.table == sockets.Absent, Confirmed: h.confirmed}
		if h.err != nil {
			k.Failure = h.err.Error()
			k.TimedOut = timedOut(h.err)
		}
		known = append(known, k)
	}
	return known
}

// RecallBackends gives the routes what the previous program knew, unless their backends have changed.
func (r *Routes) RecallBackends(known []KnownBackend) {
	for _, k := range known {
		rt := (*r.table.Load())[k.Service]
		if rt == nil || !rt.TCP() || rt.NoHealthCheck || rt.Address != k.Address {
			continue
		}
		rt.updateTCP(func(h *tcpHealth) { h.recall(time.Now(), k) })
		base.TrySend(rt.pollDue, struct{}{})
	}
}

// recall restores the health from before a restart, unless the table has since shown the listener.
func (h *tcpHealth) recall(now time.Time, k KnownBackend) {
	if h.table == sockets.Present {
		return
	}

	h.visible = k.Visible
	h.confirmed = k.Confirmed
	if k.Absent {
		h.table = sockets.Absent
	}
	if k.Failure == "" {
		return
	}

	err := errors.New(k.Failure)
	switch {
	case k.TimedOut:
		err = errConnectTimeout
	case h.closed():
		err = errNoListener
	}
	h.fail(now.Add(-recheckEvery), err) // so that it is unhealthy at once
}
