package gossip

import (
	"cmp"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// dialCache dials cached addresses of missing members, which heals partitions. It dials
// isolatedDials per check while there is no active peer. Otherwise, it dials one per
// cacheDialInterval, or less often if all were lost long ago.
func (m *Machine) dialCache(now time.Time) {
	if m.joinFormerServers(now) {
		return // any other member that answered would become a further server
	}
	if len(m.active.ids) == 0 {
		dials := isolatedDials
		if m.published.IsZero() || m.heartbeat.Sequence <= 1 {
			dials = firstDials // the first check after startup
		}
		m.dialLost(now, dials)
		m.cache.nextDial = now.Add(cacheDialInterval)
		return
	}

	if now.Before(m.cache.nextDial) {
		return
	}

	candidates, recent, anyDead := m.lostMembers(now, 1)
	m.cache.nextDial = now.Add(cacheDialInterval)
	if len(candidates) == 0 {
		return
	}

	switch {
	case recent:
	case m.calm(now) && !anyDead:
		m.cache.nextDial = now.Add(cacheDialCalm)
	default:
		m.cache.nextDial = now.Add(cacheDialLater)
	}

	for _, id := range candidates {
		if m.cache.failed[id] && m.view.Full() && m.mode() == pki.Server && !m.quiet() {
			m.bridge(now, id)
		} else {
			m.join(now, id)
		}
	}
}

// bridge joins a member that may be on the other side of a partition. Both sides have filled their views and their
// slots for active peers meanwhile, so the join is urgent, and each end gives up another link for this one.
func (m *Machine) bridge(now time.Time, id pki.ID) {
	req := m.Greeting(now)
	req.Urgent = true
	m.sendJoin(now, id, req).bridges = true
}

// bridged makes space for a member that has accepted a bridge. It also extends the walk, because the sides have
// dropped each other from their samples.
func (m *Machine) bridged(now time.Time, id pki.ID) {
	if !m.Active(id) && len(m.active.ids) >= m.maxActive() {
		m.dropRandomLink(now)
	}
	m.addSteps(1)
}

// A candidate is a member in the address cache that this node may dial.
type candidate struct {
	id          pki.ID
	outsideView bool // the view is full and does not include it
	tried       time.Time
	draw        uint64 // breaks ties
}

// compare orders the candidates for dialing: those outside a full view last, and otherwise the least recently tried
// first.
func (a candidate) compare(b candidate) int {
	switch {
	case a.outsideView == b.outsideView:
		return cmp.Or(a.tried.Compare(b.tried), cmp.Compare(a.draw, b.draw))
	case a.outsideView:
		return 1
	}
	return -1 // a dead peer may be back, and no active peer may have it in its view
}

// lostMembers returns up to limit cached members that this node neither reaches nor has just tried, least recently
// tried first. Recent reports whether any such member was alive recently, and anyDead whether any cached member is
// listed as dead. If the view is full, most cached members are merely outside it, so only those in the view count for
// recent.
func (m *Machine) lostMembers(now time.Time, limit int) (ids []pki.ID, recent, anyDead bool) {
	best := make([]candidate, 0, limit+1)
	viewFull := m.view.Full()
	onlyInView := m.settledClient(now)
	entries, viewIDs := m.view.Entries(), m.view.IDs()
	k := 0
	for i := range m.cache.entries { // both are sorted, so one pass suffices
		a := &m.cache.entries[i]
		for k < len(viewIDs) && viewIDs[k].Compare(a.ID) < 0 {
			k++
		}

		inView := k < len(viewIDs) && viewIDs[k] == a.ID
		if onlyInView && !inView {
			continue
		}
		if inView {
			switch e := entries[k]; {
			case e.State == view.Dead:
				anyDead = true
			case e.State != view.Unheard && !m.reach.awaitsRelay(now, e):
				continue // the member is running, has left or is evicted
			}
		}

		c := candidate{id: a.ID, outsideView: viewFull && !inView, draw: m.cfg.Random.Uint64()}
		if state := m.peerStates[a.ID]; state != nil {
			c.tried = state.tried
			triedRecently := now.Sub(state.tried) < isolatedRetry || state.backlog.holds(now)
			if len(m.active.ids) == 0 { // the peer may have been about to start
				triedRecently = !m.dialDue(now, state)
			}
			if state.joining || triedRecently {
				continue
			}
		}

		if !c.outsideView && now.Unix()-a.Heard < int64(recentlyLost/time.Second) {
			recent = true
		}

		// Keep only the best candidates, in order.
		at, _ := slices.BinarySearchFunc(best, c, candidate.compare)
		if at < limit {
			best = slices.Insert(best, at, c)
			best = best[:min(limit, len(best))]
		}
	}

	return lists.Map(best, func(c candidate) pki.ID { return c.id }), recent, anyDead
}
