package lookup

import (
	"maps"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

const (
	maxRecent  = 128
	recentLife = 30 * time.Second

	// maxRecentAge limits the heartbeat age of a cached record, so that caches cannot keep each
	// other supplied with a member that has stopped.
	maxRecentAge = 2 * time.Minute
)

// recent caches the results of the searches that a node has relayed. A member that joined late may
// be in only a handful of views. When many nodes search for it at once, relays throttle most of
// the searches, and the nodes that retry find the member in this cache.
type recent struct {
	mu      sync.Mutex
	records map[pki.ID]cached
}

type cached struct {
	wire.Record
	at time.Time
}

func (c cached) expired() bool {
	held := time.Since(c.at)
	return held >= recentLife || c.Age+held >= maxRecentAge
}

// add caches a record, unless the cache is full or has a version of it that is at least as new.
func (r *recent) add(record wire.Record) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.records, func(_ pki.ID, c cached) bool { return c.expired() })
	held, known := r.records[record.ID]
	outdated := known && held.Sequence >= record.Sequence
	full := !known && len(r.records) >= maxRecent
	if outdated || full {
		return
	}
	if r.records == nil {
		r.records = map[pki.ID]cached{}
	}
	record.Own = false
	r.records[record.ID] = cached{record, time.Now()}
}

// matching returns the cached records that match l, with their current heartbeat age.
func (r *recent) matching(l wire.Lookup) (records []wire.Record) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.records { // the order does not matter
		if !c.expired() && matches(l, c.MemberRecord) {
			c.Age += time.Since(c.at)
			records = append(records, c.Record)
		}
	}
	return records
}
