package upstream

import (
	"fmt"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/testutil"
)

// Clients choose the names of services, so the cache keeps few. It closes no upstream that has a tunnel.
func TestServiceCacheIsBounded(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var cache serviceCache
		defer cache.close()
		create := func() *Upstream { return New(Config{}, config.Rule{}, nil) }
		busy, releaseBusy := cache.acquire("busy", create)
		oldest, release := cache.acquire("oldest", create)
		release(true)

		time.Sleep(time.Second) // entries that were last used at the same instant are dropped in any order
		for i := range 3 * maxCachedServices {
			_, release := cache.acquire(fmt.Sprint("service", i), create)
			release(true)
		}
		<-oldest.ctx.Done()

		failed, release := cache.acquire("unknown", create)
		release(false)
		<-failed.ctx.Done()
		if len(cache.entries) > maxCachedServices || busy.ctx.Err() != nil {
			t.Errorf("the cache has %d entries, limit %d; the one in use has the error %v", len(cache.entries), maxCachedServices, busy.ctx.Err())
		}
		if again, _ := cache.acquire("busy", create); again != busy {
			t.Error("two tunnels to one service have different upstreams")
		}
		releaseBusy(true)
	})
}
