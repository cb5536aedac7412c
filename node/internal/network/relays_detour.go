package network

import (
	"context"
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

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
