package liveness

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
)

// The grace period lasts refuteTime, and longer in each situation that delays a refutation.
func TestGraceEnd(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(s *suspicion)
		want   time.Duration // after the grace period starts
	}{
		{"usual", func(*suspicion) {}, 2 * time.Second},
		{"refutations travel slowly", func(s *suspicion) { s.grace.far = true }, 3 * time.Second},
		{"quiet peer", func(s *suspicion) {
			s.entry.Interval = time.Minute
			s.entry.Period = time.Minute
		}, 62 * time.Second}, // refuteTime plus one interval of the peer
		// Refutations get probeSpacing from when calls arrive again.
		{"this node is called again", func(s *suspicion) { s.grace.reopened = start.Add(5 * time.Second) }, 6 * time.Second},
		{"one-way peer", func(s *suspicion) {
			s.entry.Unreachable = true
			s.entry.UnreachedAt = start.Add(-time.Minute)
		}, 3 * time.Second},
	} {
		s := &suspicion{entry: &view.Entry{MemberRecord: &view.MemberRecord{}, Seen: start}, grace: grace{start: start}}
		c.change(s)
		if got := s.graceEnd().Sub(start); got != c.want {
			t.Errorf("%s: the grace period lasts %s, want %s", c.name, got, c.want)
		}
	}
}
