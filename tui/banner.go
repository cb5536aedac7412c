package tui

import (
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// alertsOf returns the findings that the summary line does not already show.
func alertsOf(p *snapshot) []*adminpb.Finding {
	failing := len(p.failingServices()) > 0
	summarized := map[health.Kind]bool{
		health.Unjoined: true, health.Evicted: true, health.Partitioned: p.lost.Majority,
		health.Isolated: p.GetSelf().GetIsolated(), health.Outage: p.lost.Region(),
		health.Backend: failing, health.Forward: failing,
	}
	return slices.DeleteFunc(slices.Clone(health.Of(p.Snapshot)), func(f *adminpb.Finding) bool { return summarized[health.Kind(f.GetKind())] })
}

// bannerHeight returns 1 if there is a banner above the summary line, otherwise 0.
func (s *scene) bannerHeight() int {
	if s.snap == nil {
		return 0
	}
	return min(1, len(s.snap.alerts))
}

// drawBanner shows the first alert and counts the others.
func drawBanner(a area, s *scene) {
	if s.bannerHeight() == 0 {
		return
	}
	first := s.snap.alerts[0]
	more := ""
	label, color := " WARNING ", warn
	if first.GetSeverity() == health.Error {
		label, color = " ERROR ", bad
	}
	if n := len(s.snap.alerts) - 1; n > 0 {
		more = fmt.Sprintf(" (+%d in g2g status%s)", n, s.link.onFlag())
	}
	x := a.put(1, 0, reverse|bold|color, label) + 1
	text := strings.Replace(health.Text(first), "the node", "this node", 1)
	x = a.put(x, 0, bold|color, fit(text, max(0, a.w-x-width(more))))
	a.put(x, 0, plain, more)
}
