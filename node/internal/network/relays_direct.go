package network

import (
	"context"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/direct"
	"github.com/g2g-net/g2g/node/internal/gossip"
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

// retryDirect replaces the connections to a relayed peer if new ones may become direct. Every DirectEvery, and when the
// peer's paths change, it also tries the peer's own addresses.
func (r *Relays) retryDirect(now time.Time, id pki.ID, peer *relayedPeer, paths []string) {
	pool := r.Self.Member().Pool
	due := !now.Before(peer.directAt) || !slices.Equal(peer.paths, paths)
	if r.Direct.Retry(id, due) {
		pool.Redial(id)
	}
	if !due {
		return
	}
	peer.paths = paths
	peer.directAt = now.Add(DirectEvery)
	peer.detour = detourRetry{next: now.Add(firstDetourRetry)} // PreferDirect makes the first attempt
	r.Loop.Go(func() {
		ctx, cancel := context.WithTimeout(r.Life.Context(), directTimeout)
		defer cancel()
		pool.PreferDirect(ctx, id, paths)
	})
}

// reconcile exchanges the lists of lost direct connections with a peer, in the background and with retries. It is
// called when either end may have changed its address, and runs in the event loop.
func (r *Relays) reconcile(peer pki.ID) {
	if _, running := r.reconciling.LoadOrStore(peer, true); running {
		return
	}
	r.Loop.Go(func() {
		defer r.reconciling.Delete(peer)
		for i := 0; i < reconcileTries && r.exchangeLost(peer) != nil && base.Sleep(r.Life.Context(), reconcileTimeout/4); i++ {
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

// firstDetourRetry is the time between the first two attempts to leave a detour. It doubles up to DirectEvery.
const firstDetourRetry = 5 * time.Second

// A detourRetry spaces out the attempts to move a peer's connections to this node's own link.
type detourRetry struct {
	delay time.Duration
	next  time.Time
}

// isOwn reports whether a relay's address is this node's.
func (r *Relays) isOwn(address string) bool {
	return slices.Contains(r.Self.MemberRecord().Addresses, address)
}

// leaveDetour moves new calls to this node's own link if it reaches one of its edges through another relay. That
// happens if the connection is older than the link, or was made while the link failed. Carriers are the addresses of
// the relays that the calls of programs go through. It runs in the event loop.
func (r *Relays) leaveDetour(now time.Time, id pki.ID, peer *relayedPeer, carriers []string) {
	retry := &peer.detour
	if now.Before(retry.next) || !r.Hub.Attached(id) {
		return
	}
	m := r.Self.Member()
	latest, _ := m.Registry.Dials(id)
	isOtherRelay := func(via string) bool { return via != "" && !r.isOwn(via) }
	if !isOtherRelay(latest.Via) && !slices.ContainsFunc(carriers, isOtherRelay) {
		return
	}
	retry.delay = min(max(firstDetourRetry, 2*retry.delay), DirectEvery)
	retry.next = now.Add(retry.delay)
	paths := peer.paths
	r.Loop.Go(func() {
		ctx, cancel := context.WithTimeout(r.Life.Context(), directTimeout)
		defer cancel()
		m.Pool.PreferDirect(ctx, id, paths)
	})
}
