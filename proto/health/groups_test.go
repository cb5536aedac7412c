package health

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// The groups are provisional if more than a quarter of the peers are newer than SettlingTime or have no group.
func TestProvisionalGroups(t *testing.T) {
	for name, c := range map[string]struct {
		uptime          time.Duration
		recent, noGroup int // how many of the four peers were first seen a minute ago, and how many have no group
		want            bool
	}{
		"settled":              {time.Hour, 0, 0, false},
		"just started":         {time.Minute, 0, 0, true},
		"one new peer":         {time.Hour, 1, 0, false},
		"half the peers new":   {time.Hour, 2, 0, true},
		"half without a group": {time.Hour, 0, 2, true},
	} {
		s := with(network("alive", "alive", "alive", "alive"), func(s *adminpb.Self) { s.UptimeMs = c.uptime.Milliseconds() })
		for i, p := range s.Peers {
			p.Position, p.FirstSeenMs = uint32(i+1), now.Add(-time.Hour).UnixMilli()
			if i < c.recent {
				p.FirstSeenMs = now.Add(-time.Minute).UnixMilli()
			}
			if i >= c.noGroup {
				p.Group = "A"
			}
		}
		if got := ProvisionalGroups(s); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
	if ProvisionalGroups(network()) {
		t.Error("a node without peers has provisional groups")
	}
}

// A group is provisional only if its RTTs span a wide range and its measurements are noisy too.
func TestGroupsMergedByNoiseAreProvisional(t *testing.T) {
	for name, c := range map[string]struct {
		near, far, noise float64 // in ms: the RTTs of the two members, and how far the near one's median exceeds its RTT
		want             bool
	}{
		"two regions on an overloaded host": {49, 145, 60, true},
		"a wide group, measured precisely":  {49, 145, 2, false},
		"one region on an overloaded host":  {140, 160, 60, false},
		"one site on an overloaded host":    {0.3, 4, 60, false},
	} {
		s := with(network("alive", "alive"), func(s *adminpb.Self) {
			s.Groups = []*adminpb.Group{{Letter: "A", Members: []*adminpb.Member{{LatencyMs: c.near}, {LatencyMs: c.far}}}}
		})
		s.Peers[0].Group = "A"
		s.Peers[0].LatencyMs = new(c.near)
		s.Peers[0].MedianMs = new(c.near + c.noise)
		if got := ProvisionalGroups(s); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}
