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
