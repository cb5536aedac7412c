package transport

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// First moves to the next address after dialStagger, or at once after a refusal. A connection that completes after the
// winner is discarded.
func TestFirstStaggersDials(t *testing.T) {
	refused := errors.New("refused")
	for _, c := range []struct {
		addresses []string // each names the behavior of its dial
		took      time.Duration
		made      string   // the address that wins; empty if none does
		dropped   []string // the addresses that connect too late
	}{
		{[]string{"good"}, 10 * time.Millisecond, "good", nil},
		{[]string{"silent", "refuses", "good"}, dialStagger + 10*time.Millisecond, "good", nil},
		{[]string{"slow", "good"}, dialStagger + 10*time.Millisecond, "good", []string{"slow"}},
		{[]string{"refuses", "refuses"}, 0, "", nil},
		{[]string{"silent", "silent"}, 2 * time.Second, "", nil},
		{nil, 0, "", nil},
	} {
		testutil.Bubble(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			var dropped []string
			began := time.Now()
			made, err := First(ctx, c.addresses, func(ctx context.Context, address string) (string, error) {
				switch address {
				case "refuses":
					return "", refused
				case "silent":
					<-ctx.Done()
					return "", ctx.Err()
				case "slow": // ignores its context
					advance(time.Second)
				}
				advance(10 * time.Millisecond)
				return address, nil
			}, func(made string) { dropped = append(dropped, made) })
			if took := time.Since(began); made != c.made || took != c.took || made != "" && err != nil {
				t.Errorf("First(%v) = %q after %s, %v; want %q after %s", c.addresses, made, took, err, c.made, c.took)
			}
			if c.made == "" && len(c.addresses) > 0 && err == nil {
				t.Errorf("First(%v) returned no error although every dial failed", c.addresses)
			}
			// Let the slow dial finish.
			advance(2 * time.Second)
			synctest.Wait()
			if !slices.Equal(dropped, c.dropped) {
				t.Errorf("%v: discarded %v, want %v", c.addresses, dropped, c.dropped)
			}
		})
	}
}
