package tui

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// The summary line counts the waiting sessions at every width, and says as much about the longest wait as fits.
func TestSummaryShowsWaitingSessions(t *testing.T) {
	for width, want := range map[int]string{120: "3 sessions waiting 125s for laptop +1, 12m left", 60: "3 sessions waiting 125s for laptop +1"} {
		m := liveModel(t, "well", Size{width, 36})
		s := proto.Clone(m.snap.Snapshot).(*adminpb.Snapshot)
		s.TimeMs += 1000
		s.Self.WaitingSessions = []*adminpb.WaitingSessions{
			{Peer: "g2gn1_a", Name: "laptop", Sessions: 2, SilentMs: 125_000, LeftMs: 775_000},
			{Peer: "g2gn1_b", Sessions: 1, SilentMs: 4000, LeftMs: 66_000},
		}
		m.Update(snapshotMsg{s})
		if view := m.View(); !strings.Contains(view, want) || strings.Contains(view, "● 14 peers alive") {
			t.Errorf("at %d columns, want %q and no all-clear in\n%s", width, want, view)
		}
	}
}
