package proxy

import (
	"maps"
	"slices"

	"github.com/g2g-net/g2g/node/config"
)

// setDraining makes the route refuse new calls and dismiss its whole connections, or accept calls again. before is the
// service's route until now, and may be r or nil.
func (r *route) setDraining(draining bool, before *route) {
	wasOffered := before != nil && !before.draining.Load()
	r.rule.SetDraining(draining, !wasOffered) // first, so that a route that is reported as draining does refuse calls
	r.draining.Store(draining)
	if draining {
		r.dismissConnections()
	}
}

// announceDrains notifies the callers of the gRPC routes that refuse calls, after the table has changed from old to next.
// Those include the routes that were removed, because a caller may not have learned of that either. A TCP route needs no
// notice, since a refused tunnel can always be opened elsewhere. A node that has withdrawn announces every route.
func (r *Routes) announceDrains(old, next map[string]*route) {
	announcer := r.config.Calls.Drains()
	var draining, removed []string
	for _, service := range slices.Sorted(maps.Keys(next)) {
		if rt := next[service]; r.withdrawn || (rt.draining.Load() && !rt.TCP()) {
			draining = append(draining, service)
		}
	}

	for service, rt := range old {
		if next[service] == nil && !rt.TCP() {
			removed = append(removed, service)
		}
	}
	for _, service := range announcer.Draining() {
		if next[service] == nil && old[service] == nil && len(removed) < config.MaxRoutes {
			removed = append(removed, service)
		}
	}

	announcer.Set(slices.Concat(draining, removed))
}
