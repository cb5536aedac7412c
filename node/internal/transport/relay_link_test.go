package transport

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
)

// Only a quiet member pings its relay less often, and never so rarely that a NAT with a timeout of 30 s forgets the flow.
func TestRelayPingFollowsAQuietPace(t *testing.T) {
	for interval, want := range map[time.Duration]time.Duration{
		time.Second:      15 * time.Second,
		10 * time.Second: 15 * time.Second,
		30 * time.Second: 25 * time.Second,
		10 * time.Minute: 25 * time.Second,
	} {
		if got := relayKeepalive(&view.MemberRecord{Interval: interval, Period: interval}).Time; got != want {
			t.Errorf("with intervals of %s, the stream is pinged after %s, want %s", interval, got, want)
		}
	}
}
