package relaying

import (
	"context"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/chans"
	"github.com/g2g-net/g2g/node/internal/direct"
	"github.com/g2g-net/g2g/node/internal/outbound"
	"github.com/g2g-net/g2g/pki"
)

// A node tries to reconcile its direct connections with a peer until keepalive pings would have done so.
const reconcileTries, reconcileTimeout = 15, 2 * time.Second

// obstacle returns the state for the setting that forbids direct connections, or direct.Trying if none does.
func (r *Relays) obstacle() direct.State {
	switch cfg := r.Settings(); {
	case !cfg.Relay.Direct:
		return direct.Disabled
	case outbound.InUse(cfg.Outbound.Proxy):
		return direct.Proxy
	}
	return direct.Trying
}

// retryDirect replaces the connections to a peer if new ones may become direct, because each connection makes only
// one attempt. If the last attempt failed, a retry is worth its handshakes only if the calls of programs use the
// relay, or if another connection to the peer has become direct.
func (r *Relays) retryDirect(peer pki.ID, carriesPrograms bool) {
	m := r.Self.Member()
	dials, _ := m.Registry.Dials(peer)
	worthwhile := carriesPrograms || r.Direct.KeepPaths(peer, nil) != nil
	state := dials.Outcome.State
	unsuccessful := state == direct.Failed || state == direct.Disabled
	worthRetrying := unsuccessful && worthwhile
	if state == direct.Busy || worthRetrying {
		m.Pool.Redial(peer)
	}
}

// reconcile exchanges the lists of lost direct connections with a peer, in the background and with retries. It is
// called when either end may have changed its address, and runs in the event loop.
func (r *Relays) reconcile(peer pki.ID) {
	if _, running := r.reconciling.LoadOrStore(peer, true); running {
		return
	}
	r.Loop.Go(func() {
		defer r.reconciling.Delete(peer)
		for i := 0; i < reconcileTries && r.exchangeLost(peer) != nil && chans.Sleep(r.Life.Context(), reconcileTimeout/4); i++ {
			r.Self.Member().Pool.Freshen(peer)
		}
	})
}

// exchangeLost makes one attempt for reconcile.
func (r *Relays) exchangeLost(peer pki.ID) error {
	ctx, cancel := context.WithTimeout(r.Life.Context(), reconcileTimeout)
	defer cancel()
	var paths []string
	if err := r.Loop.Do(ctx, func(_ time.Time, m *gossip.Machine) { paths = m.Addresses(peer) }); err != nil {
		return err
	}
	return r.Self.Member().Pool.ExchangeLost(ctx, peer, paths)
}
