package gossip

import (
	"cmp"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A new or changed address is saved after this long per entry, because each save rewrites them all.
const savePausePerAddress = saveSpacing / MaxCachedAddresses

// addressCache holds the last known addresses of up to MaxCachedAddresses members, sorted by ID.
type addressCache struct {
	entries  []Address
	saved    int      // number of entries at the last save
	prefixes []uint64 // of the entries' IDs, for fast search
	dirty    bool
	failed   map[pki.ID]bool // the cached members whose last call failed; not saved

	nextSave  time.Time
	nextDial  time.Time // while there are active peers
	dialled   int       // dials since dialledAt, while there is no active peer
	dialledAt time.Time
}

// newAddressCache returns a cache of the saved addresses, without the members that were last seen more than
// AddressCacheLife before the most recent one. It does not measure that age from now alone, because a node whose clock is
// far ahead of the true time, or that was off for a year, would forget every address.
func newAddressCache(saved []Address, now time.Time) addressCache {
	cache := addressCache{failed: map[pki.ID]bool{}}
	var lastHeard int64
	for _, a := range saved {
		lastHeard = max(lastHeard, a.Heard)
	}
	lastHeard = min(lastHeard, now.Unix())
	cache.entries = lists.Filter(saved, func(a Address) bool { return lastHeard-a.Heard <= int64(AddressCacheLife/time.Second) })
	slices.SortFunc(cache.entries, func(a, b Address) int { return a.ID.Compare(b.ID) })
	cache.saved = len(cache.entries)
	cache.prefixes = lists.Map(cache.entries, func(a Address) uint64 { return a.ID.Prefix() })
	return cache
}

func (r *addressCache) find(id pki.ID) (int, bool) {
	return view.Find(r.prefixes, id, func(i int) pki.ID { return r.entries[i].ID })
}

func (r *addressCache) has(id pki.ID) bool {
	_, ok := r.find(id)
	return ok
}

func (r *addressCache) addresses(id pki.ID) []string {
	if i, ok := r.find(id); ok {
		return r.entries[i].Addresses
	}
	return nil
}

// keep stores a member's addresses, minimum epoch and chain. A full cache takes no new member.
func (r *addressCache) keep(now time.Time, c *view.MemberRecord) {
	if len(c.Addresses) == 0 {
		return
	}
	i, cached := r.find(c.ID)
	switch {
	case cached:
		a := &r.entries[i]
		unchanged := slices.Equal(a.Addresses, c.Addresses) && a.MinEpoch >= c.MinEpoch && a.Chain == c.Chain.Hash()
		if unchanged {
			return
		}
		a.Located = c.Located()
		a.MinEpoch = max(a.MinEpoch, c.MinEpoch) // a revocation is never undone
	case len(r.entries) >= MaxCachedAddresses:
		return
	default:
		r.entries = slices.Insert(r.entries, i, Address{Located: c.Located(), Heard: now.Unix(), MinEpoch: c.MinEpoch})
		r.prefixes = slices.Insert(r.prefixes, i, c.ID.Prefix())
	}
	r.dirty = true
	r.nextSave = earliest(r.nextSave, now.Add(time.Duration(len(r.entries))*savePausePerAddress))
}

// heard records that a member is alive. A full cache drops the least recently seen of the members
// that are not alive.
func (r *addressCache) heard(now time.Time, c *view.MemberRecord, v *view.View) {
	if !r.has(c.ID) && len(r.entries) >= MaxCachedAddresses {
		r.evict(v)
	}
	r.keep(now, c)
	r.noteSuccess(c.ID)
	if i, ok := r.find(c.ID); ok {
		r.entries[i].Heard = now.Unix()
		r.dirty = true
	}
}

// noteFailure records that a call to a member has failed. Unlike the peer's state, this outlives its view entry.
func (r *addressCache) noteFailure(id pki.ID) {
	if r.has(id) {
		r.failed[id] = true
	}
}

// noteSuccess undoes noteFailure.
func (r *addressCache) noteSuccess(id pki.ID) { delete(r.failed, id) }

// drop removes a member, unless its entry is needed to reject its revoked certificates.
func (r *addressCache) drop(id pki.ID) {
	if i, ok := r.find(id); ok && r.entries[i].MinEpoch == 0 {
		r.entries = slices.Delete(slices.Clone(r.entries), i, i+1)
		r.prefixes = slices.Delete(r.prefixes, i, i+1)
		delete(r.failed, id)
		r.dirty = true
	}
}

// evict removes the least recently seen of the members that v does not list as alive, if there is one.
func (r *addressCache) evict(v *view.View) {
	oldest := -1
	for k := range r.entries {
		a := &r.entries[k]
		if oldest >= 0 && a.Heard >= r.entries[oldest].Heard {
			continue
		}
		if e := v.Get(a.ID); e == nil || e.State != view.Alive {
			oldest = k
		}
	}
	if oldest >= 0 {
		delete(r.failed, r.entries[oldest].ID)
		r.entries = slices.Delete(r.entries, oldest, oldest+1)
		r.prefixes = slices.Delete(r.prefixes, oldest, oldest+1)
	}
}

// needsEarlySave reports whether to save at once, because the disk has few entries and at most half of the known ones.
// That costs one write each time the cache doubles. A write per new member would slow the start of a node that many
// join at once.
func (r *addressCache) needsEarlySave() bool {
	return len(r.entries) >= 2*r.saved && r.saved < fewAddresses
}

// list returns the entries for saving, and marks them as saved. The caller must copy them to keep
// them.
func (r *addressCache) list() []Address {
	r.dirty = false
	r.saved = len(r.entries)
	return r.entries
}

// refresh updates the last-seen time of live peers if it is over an hour old, or as far in the
// future.
func (r *addressCache) refresh(now time.Time, v *view.View) {
	for _, e := range v.Entries() {
		if i, ok := r.find(e.ID); ok && e.State == view.Alive && now.Sub(time.Unix(r.entries[i].Heard, 0)).Abs() > time.Hour {
			r.heard(now, e.MemberRecord, v)
		}
	}
}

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
