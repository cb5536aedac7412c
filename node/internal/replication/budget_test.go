package replication

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/node/internal/transport"
)

// The debt of a bulk batch does not stop replication for long after the rate is lowered.
func TestLoweredRateLimitsTheDebt(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var b budget
		b.setRate(64 << 20) // 64 MiB/s
		b.spend(transfers.MaxBulk)
		b.setRate(1 << 10) // 1 KiB/s, at which the whole batch would take over an hour
		time.Sleep(time.Minute)
		if _, limited := b.usage(time.Now()); !limited || b.debt() == 0 {
			t.Error("the whole debt was forgiven, or the limit is not reported")
		}
		// The debt is capped at MaxMessage, which takes one second per KiB. Wait until a second after it is paid.
		time.Sleep(transport.MaxMessage>>10*time.Second - time.Minute + time.Second)
		if b.debt() > 0 {
			t.Errorf("%.0f bytes are still owed", -b.limiter.Tokens())
		}
	})
}
