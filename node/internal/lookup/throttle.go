package lookup

import (
	"fmt"
	"maps"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/g2g-net/g2g/node/internal/wire"
)

// Limits on the searches that a node relays. A search for something that does not exist reaches
// every node, so without them the traffic would grow with the number of callers.
const (
	// RelayBurst and RelayEvery limit the relayed searches for one target, separately for each ring.
	RelayBurst = 12
	RelayEvery = 10 * time.Second

	// RelayRate and RelayBurstAll limit all relayed searches together.
	RelayRate     = 20 // per second
	RelayBurstAll = 200

	maxBuckets = 1024
	wide       = 3 // remaining hops from which a search counts as a flood
)

// key identifies the target of a search.
func key(l wire.Lookup) string { return fmt.Sprintf("%q %q %q %q", l.Peer, l.Service, l.Tags, l.Role) }

type ring struct {
	key  string
	hops int
}

type bucket struct {
	*rate.Limiter
	used time.Time
}

// A throttle decides which searches a node relays.
type throttle struct {
	mu      sync.Mutex
	all     *rate.Limiter
	buckets map[ring]*bucket
}

func newThrottle() *throttle {
	return &throttle{all: rate.NewLimiter(RelayRate, RelayBurstAll), buckets: map[ring]*bucket{}}
}

// allow reports whether this node may relay a search for the target key that has the given hops left, and counts the
// search if so.
func (t *throttle) allow(key string, hops int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	r := ring{key, min(hops, wide)}
	b := t.buckets[r]
	// The ring's own bucket comes first, so that a throttled lookup does not drain the shared one.
	if b != nil && b.TokensAt(now) < 1 {
		return false
	}
	if !t.all.AllowN(now, 1) {
		return false
	}
	if b == nil {
		t.prune(now)
		b = &bucket{Limiter: rate.NewLimiter(rate.Every(RelayEvery), RelayBurst)}
		t.buckets[r] = b
	}
	b.used = now
	return b.AllowN(now, 1)
}

// prune drops the buckets that were not used recently, or all if that is not enough. The limit on
// all searches still applies to their targets.
func (t *throttle) prune(now time.Time) {
	if len(t.buckets) >= maxBuckets {
		maps.DeleteFunc(t.buckets, func(_ ring, b *bucket) bool { return now.Sub(b.used) > RelayEvery })
	}
	if len(t.buckets) >= maxBuckets {
		clear(t.buckets)
	}
}

// flooded reports whether this node has relayed a flood for the target within the given time.
func (t *throttle) flooded(key string, within time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	b := t.buckets[ring{key, wide}]
	return b != nil && time.Since(b.used) < within
}
