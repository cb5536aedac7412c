package tui

import (
	"fmt"
	"math"
	"time"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// spans lists the zoom levels of a peer's charts, in samples.
var spans = []int{minute, 3 * minute, historySize}

// rttChartTitle distinguishes the chart from the raw samples, whose median can exceed the chart's maximum.
const rttChartTitle = "RTT estimate"

// drawPeer draws the page of one peer.
func drawPeer(a area, s *scene, p *adminpb.Peer) {
	m := markOf(p)
	title := "Peer " + name(p)
	right := []word{{m.style | bold, m.glyph + " " + m.word}}
	if !s.framed() || a.w < 100 {
		drawPeerStacked(a, s, p, title, right)
		return
	}

	const idWidth, chartWidth, border = labelWidth + 64 + 4, 36, 2
	leftWidth := max(a.w/2, min(idWidth, a.w-chartWidth))
	fields := peerFields(s, p, leftWidth-4)
	fieldsHeight := min(len(wrapFields(fields, leftWidth-4))+border, a.h-10)

	// The top row holds the peer's details and its RTT chart.
	drawFields(panel(a.at(0, 0, leftWidth, fieldsHeight), true, title, right), fields)
	drawChart(panel(a.at(leftWidth, 0, a.w-leftWidth, fieldsHeight), true, rttChartTitle, spanWords(s)), s, p, latencies)
	y := fieldsHeight

	if why := s.whyLines(p.GetId(), a.w-4); why != nil {
		h := min(len(why)+border, 7)
		drawWhy(a.at(0, y, a.w, h), why, true)
		y += h
	}

	// The middle row holds the staleness and, if there are data, the divergence chart.
	middleHeight := min(9, max(3, a.h-y-4))
	if s.snap.hasData {
		drawChart(panel(a.at(leftWidth, y, a.w-leftWidth, middleHeight), true, "Data divergence", spanWords(s)), s, p, divergences)
	} else {
		leftWidth = a.w
	}
	drawStaleness(a.at(0, y, leftWidth, middleHeight), s, p, true)
	y += middleHeight

	if a.h-y > border {
		drawEvents(a.at(0, y, a.w, a.h-y), s, true, "Events for "+name(p), p.GetId())
	}
}

// drawPeerStacked draws the panels in one column, as many as fit, for small screens.
func drawPeerStacked(a area, s *scene, p *adminpb.Peer, title string, right []word) {
	const stalenessHeight = 2
	fields := peerFields(s, p, a.w-1)
	why := s.whyLines(p.GetId(), a.w-1)
	whyHeight := 0
	if why != nil {
		whyHeight = min(len(why)+1, a.h/4+1)
	}

	y := min(len(wrapFields(fields, a.w-1))+1, a.h-stalenessHeight-whyHeight)
	drawFields(panel(a.at(0, 0, a.w, y), false, title, right), fields)
	drawStaleness(a.at(0, y, a.w, stalenessHeight), s, p, false)
	y += stalenessHeight

	if why != nil {
		// The explanation may also use the lines that the details have left.
		whyHeight = min(len(why)+1, a.h-y)
		drawWhy(a.at(0, y, a.w, whyHeight), why, false)
		y += whyHeight
	}

	if rest := a.h - y; rest >= 7 {
		chartHeight := min(rest-3, 6)
		drawChart(panel(a.at(0, y, a.w, chartHeight), false, rttChartTitle, spanWords(s)), s, p, latencies)
		y += chartHeight
	}

	if a.h-y > 1 {
		drawEvents(a.at(0, y, a.w, a.h-y), s, false, "Events for "+name(p), p.GetId())
	}
}

// drawStaleness draws the staleness panel. It shortens the title if the statistics would not fit otherwise.
func drawStaleness(a area, s *scene, p *adminpb.Peer, framed bool) {
	self := s.snap.GetSelf()
	title := "Signature staleness"
	stats := fmt.Sprintf("%s: mean age %s, sd %s", health.Count(int(self.GetLimitN()), "node"),
		health.ShortSpan(floatMillis(self.GetMeanMs())), health.ShortSpan(floatMillis(self.GetSdMs())))
	if p.GetOwnMs() > 0 {
		stats = "interval " + health.ShortSpan(health.Millis(p.GetOwnMs())) + "; " + stats
	}
	if width(title+stats)+titlePadding > a.w {
		title = "Staleness"
	}
	drawAge(panel(a, framed, title, []word{{dim, stats}}), s, p)
}

// spanWords returns the time span of the charts, for the border of a chart's panel.
func spanWords(s *scene) []word {
	return []word{{dim, health.ShortSpan(time.Duration(spans[s.ui.chartZoom])*step) + ", +/- to zoom"}}
}

// floatMillis converts fractional milliseconds to a duration.
func floatMillis(ms float64) time.Duration {
	if math.IsNaN(ms) {
		return 0
	}
	return time.Duration(min(max(ms, -1e12), 1e12) * float64(time.Millisecond))
}

// drawAge draws the current heartbeat age against its threshold and, if there is space, a sawtooth
// plot of the age with one tooth per heartbeat.
func drawAge(a area, s *scene, p *adminpb.Peer) {
	if a.h == 0 {
		return
	}
	limit := s.snap.limitOf(p)
	x := a.put(0, 0, ageStyle(p)|bold, pad(health.ShortSpan(health.Millis(p.GetAgeMs())), 7))
	if limit <= 0 {
		a.put(x, 0, dim, "no threshold yet")
	} else {
		text := " threshold"
		if downReason(p, a.w) != "" {
			text = ""
		}
		if p.GetWitnesses() > 0 {
			text += fmt.Sprintf(" (witnesses: %d)", p.GetWitnesses())
		}
		drawBar(a.at(x, 0, a.w-x-width(text), 1), s, p)
		a.right(a.w, 0, dim, text)
	}
	if a.h >= 4 {
		plot(a.at(0, 1, a.w, a.h-1), s.past.window(p.GetId(), ages, s.slot(), spans[s.ui.chartZoom]), float64(limit),
			func(ms float64) string { return health.ShortSpan(floatMillis(ms)) })
	}
}

// drawChart plots one metric of a peer over time.
func drawChart(a area, s *scene, p *adminpb.Peer, m metric) {
	samples := s.past.window(p.GetId(), m, s.slot(), spans[s.ui.chartZoom])
	format, current := latency, latencyOf(p)
	if m == divergences {
		format, current = divergenceText, s.snap.currentDivergence(p)
	}
	lo, hi := bounds(samples)
	x := a.put(0, 0, plain, "now ")
	x = a.put(x, 0, bold, format(current))
	a.put(x, 0, dim, "  min "+format(lo)+"  max "+format(hi))
	plot(a.at(0, 1, a.w, a.h-1), samples, 0, format)
}
