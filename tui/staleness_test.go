package tui

import (
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/proto/adminpb"
)

func peersInEveryState() []*adminpb.Peer {
	return []*adminpb.Peer{
		{State: "alive"}, {State: "alive", Unreachable: true}, {State: "late"}, {State: "left"}, {State: "evicted"},
		{State: "dead", Reason: "stalled"}, {State: "dead", Reason: "silent"},
		{State: "dead", Reason: "silent", Verdict: &adminpb.Verdict{Resumed: true}},
	}
}

// The overview explains a dead peer with its verdict, and never with its current age and threshold.
func TestOverviewExplainsDeadPeer(t *testing.T) {
	for _, c := range []struct {
		reason  string
		verdict *adminpb.Verdict
		want    []string
	}{
		{"stalled", &adminpb.Verdict{Cause: "stalled", AgeMs: 3190, LimitMs: 2060},
			[]string{"akl-1 declared dead: responded, but no heartbeat for 3.1s (threshold 2.0s)"}},
		{"silent", &adminpb.Verdict{Cause: "exited", AgeMs: 300, LimitMs: 6000}, []string{"akl-1 declared dead: its process exited"}},
		{"silent", &adminpb.Verdict{Cause: "exited", Resumed: true, HoldMs: 18_400},
			[]string{"akl-1 is running again; held dead for 18s more after three failures", "✗ held", "akl-1 held dead, but running again"}},
		{"stalled", nil, []string{"akl-1 declared dead: responded, but no heartbeat\n"}}, // from a recording without verdicts
	} {
		m := replayed(t, synthetic("well"), Size{80, 24})
		changeSnapshot(m, func(s *adminpb.Snapshot) {
			for _, p := range s.Peers {
				if p.Name == "akl-1" {
					p.State, p.Reason = "dead", c.reason
					p.AgeMs, p.LimitMs = 3900, 6000
					p.Verdict = c.verdict
				}
			}
		})
		wantOnScreen(t, m, c.want...)
		if screen := m.View(); strings.Contains(screen, "6.0s") || strings.Contains(screen, "not responding") {
			t.Errorf("%v: the screen contradicts the verdict:\n%s", c.verdict, screen)
		}
	}
}

// A peer can fail at a lower threshold than its bar shows, so its verdict says which one it exceeded, and when.
func TestVerdictNamesTheDirectThreshold(t *testing.T) {
	m := replayed(t, synthetic("well"), Size{80, 24})
	changeSnapshot(m, func(s *adminpb.Snapshot) {
		p := s.Peers[slices.IndexFunc(s.Peers, func(p *adminpb.Peer) bool { return p.Name == "akl-1" })]
		p.State, p.Reason = "dead", "stalled"
		p.DirectLimitMs = 2000
		p.Verdict = &adminpb.Verdict{Cause: "stalled", TimeMs: s.TimeMs - 8000, AgeMs: 3000, LimitMs: 2000}
	})
	wantOnScreen(t, m, "akl-1 declared dead 8s ago: no heartbeat for 3.0s (direct threshold 2.0s)")
}

// The RTT chart shows estimates and the details show raw samples, so both say which.
func TestPeerPageLabelsRTTs(t *testing.T) {
	m := replayed(t, synthetic("well"), Size{120, 36})
	press(m, "enter")
	wantOnScreen(t, m, "─ RTT estimate ─", "ms estimate; raw samples: median ")
}
