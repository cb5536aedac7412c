package sim

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// In a partial view, the callers of an only provider notice its return without waiting for gossip or their next search.
func TestCallersNoticeAReturningProvider(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	p := plan("nodes 60\ntoken\nstart 3s\nlength 1h\nregion a 1\nrtt a a 20ms")
	p.View = 20
	testutil.Bubble(t, func(t *testing.T) {
		s := scale{T: t, fleet: newFleet(t, p, *scaleSeed)}
		time.Sleep(10 * time.Second)
		callers := s.spread(6)
		provider := s.add(1, lateService)[0]
		time.Sleep(3 * time.Second)
		for _, m := range callers {
			go m.finder.Maintain(t.Context(), wire.Lookup{Service: lateService}, func() <-chan struct{} { return nil }, func() {})
		}
		time.Sleep(2 * time.Second)

		s.locked(provider.stop)
		time.Sleep(50 * time.Second)
		s.locked(provider.proceed)
		s.until("every caller can use the provider again", 3*time.Second, func() (missing int) {
			for _, m := range callers {
				if e, _ := testutil.Must(m.Get(t.Context())).Get(provider.id); e.State != view.Alive || e.Unreachable {
					missing++
				}
			}
			return missing
		})
	})
}
