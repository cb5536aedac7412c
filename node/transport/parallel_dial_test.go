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

// Silent addresses cost dialStagger each, those that refuse nothing; and what a slower one brings after the first is dropped.
func TestFirst(t *testing.T) {
	refused := errors.New("refused")
	for _, c := range []struct {
		addresses []string
		took      time.Duration
		made      string
		dropped   []string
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
				case "slow": // and does not look at its context
					advance(time.Second)
				}
				advance(10 * time.Millisecond)
				return address, nil
			}, func(made string) { dropped = append(dropped, made) })
			if took := time.Since(began); made != c.made || took != c.took || made != "" && err != nil {
				t.Errorf("%v: %q after %s, %v", c.addresses, made, took, err)
			}
			if c.made == "" && len(c.addresses) > 0 && err == nil {
				t.Errorf("%v: no error", c.addresses)
			}
			advance(2 * time.Second)
			synctest.Wait()
			if !slices.Equal(dropped, c.dropped) {
				t.Errorf("%v: dropped %v", c.addresses, dropped)
			}
		})
	}
}
