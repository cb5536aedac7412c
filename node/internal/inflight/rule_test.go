package inflight

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

func TestMemoryLimitsTheTunnelsToOwnRoutes(t *testing.T) {
	withFixture(t, true, func(s *fixture) {
		s.tracker.SetMemory(160 << 10) // for two tunnels
		defer s.tracker.SetMemory(testLimit)
		route := s.tracker.NewRule(Server, "a.B", allow.Of(config.Allow("*")))
		begin := func(kind Kind) (*Call, error) {
			return route.Begin(s.Context(), s.tracker.Open(kind, func() {}), pki.Member{ID: pki.ID{1}}, func(*status.Status) {})
		}

		first := testutil.Must(begin(Loopback))
		second := testutil.Must(begin(Loopback))
		third, err := begin(Loopback)
		if err == nil {
			_ = third.End(nil)
		}
		if status.Code(err) != codes.ResourceExhausted {
			s.Errorf("the third call got %v, want RESOURCE_EXHAUSTED", err)
		}

		// The limit does not apply to peers, and a call that ends frees its share.
		_ = testutil.Must(begin(Member)).End(nil)
		_ = first.End(nil)
		_ = testutil.Must(begin(Loopback)).End(nil)
		_ = second.End(nil)
	})
}
