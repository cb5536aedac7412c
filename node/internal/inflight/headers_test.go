package inflight

import (
	"errors"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/testutil"
)

// Claims share an eighth of the memory. The largest ones leave capacity for smaller ones.
func TestHeaderClaimsShareTheBudget(t *testing.T) {
	const share, large, small = 16 << 20, 1 << 20, 64 << 10
	tracker := NewTracker(Config{Budget: grpcx.NewBudget(8 * share)})

	var claims []*HeaderClaim
	for range share/large - 1 {
		claim := tracker.NewHeaderClaim()
		testutil.NoError(t, claim.Resize(large))
		claims = append(claims, claim)
	}
	last := tracker.NewHeaderClaim()
	if err := last.Resize(large); !errors.Is(err, ErrHeaderMemory) {
		t.Errorf("the claim that would fill the share: got %v, want %v", err, ErrHeaderMemory)
	}
	testutil.NoError(t, last.Resize(small))

	for _, claim := range claims {
		claim.Release()
		testutil.NoError(t, claim.Resize(large)) // a reader can outlive its call, and must then reserve nothing
	}
	testutil.NoError(t, last.Resize(share*7/8))
}

func TestRefusedClaimsAreReportedTogether(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		reports := make(chan int, 10)
		tracker := NewTracker(Config{Shed: func(calls, _ int) { reports <- calls }})
		for _, refusals := range []int{3, 1} {
			for range refusals {
				_ = tracker.NewHeaderClaim().Resize(1 << 30)
			}
			time.Sleep(2 * refusalsEvery)
			if len(reports) != 1 || <-reports != refusals {
				t.Fatalf("got no single report of %d refusals", refusals)
			}
		}
	})
}
