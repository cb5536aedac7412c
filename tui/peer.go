package tui

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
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

// peerFields returns the details of a peer for a panel of width w, the most important first.
func peerFields(s *scene, p *adminpb.Peer, w int) (fields []field) {
	add := func(label string, words ...word) { fields = append(fields, field{label, words}) }
	text := func(label, text string) { add(label, word{plain, text}) }

	text("ID", p.GetId())
	text("address", commaList(p.GetAddresses()))
	add("link", linkOf(p))
	if reason := p.GetViaReason(); reason != "" {
		text("", "not direct: "+reason)
	}

	if s.snap.hasRoles {
		text("roles", commaList(p.GetRoles()))
	}
	text("tags", orDash(tagList(p)))
	text("services", s.snap.offerList(p))

	samples := "raw samples: median " + latency(orNaN(p.MedianMs)) + ", p99 " + latency(orNaN(p.P99Ms))
	add("RTT", word{bold, rtt(p)}, word{dim, " estimate; " + samples})
	text("order", positionOf(s, p))
	if s.snap.hasData && s.snap.byHash && p.GetMode() != "client" {
		add("data", s.dataWord(s.snap.hashDetails(p)))
	}

	add("cert", certificateWords(s, p.GetLeaf(), w)...)
	const minutes = "2006-01-02 15:04"
	text("member", fmt.Sprintf("%s mode, depth %d, since %s", orDash(p.GetMode()), p.GetDepth(), s.clock(admittedMs(p), minutes)))
	if release := p.GetRelease(); release != "" {
		text("release", release)
	}
	text("chain", chainOf(s, p))
	text("seen", fmt.Sprintf("first %s, last exchange %s", s.clock(p.GetFirstSeenMs(), minutes), s.ago(p.GetLastExchangeMs())))

	signature := fmt.Sprint("sequence ", p.GetSequence())
	if s.snap.hasData && !s.snap.byHash {
		signature += ", data divergence " + divergenceText(s.snap.currentDivergence(p))
	}
	text("signature", signature)

	if len(p.GetServices()) > 0 {
		text("seeds", commaList(p.GetServices()))
	}
	return fields
}

// linkOf describes the connection to a peer, and the peer's relays.
func linkOf(p *adminpb.Peer) word {
	link := word{plain, "direct"}
	switch {
	case p.GetUnreachable():
		link = word{warn, "unreachable from this node"}
	case gone(p), p.GetState() == "dead" && p.GetReason() != "stalled" && !p.GetVerdict().GetResumed():
		link = word{dim, "none"}
	case p.GetVia().GetThrottled():
		link = word{warn, "via " + health.RelayName(p.GetVia()) + " (throttled)"}
	case p.GetVia() != nil:
		link = word{plain, "via " + health.RelayName(p.GetVia())}
	// A peer outside the active view is still shown as direct if it has relays and the node reaches it without them.
	case !p.GetActive() && (len(p.GetRelays()) == 0 || !health.Direct(p)):
		link = word{dim, "on demand (not an active peer)"}
		if p.GetMode() == "client" { // it accepts no connections
			link.text = "not an active peer"
		}
	}
	var relays []string
	for _, r := range p.GetRelays() {
		relays = append(relays, health.RelayName(r))
	}
	if len(relays) > 0 {
		link.text += "; its relays: " + commaList(relays)
	}
	return link
}

func tagList(p *adminpb.Peer) string {
	var tags []string
	for _, key := range slices.Sorted(maps.Keys(p.GetTags())) {
		tags = append(tags, key+"="+p.GetTags()[key])
	}
	return strings.Join(tags, ", ")
}

// offerList lists the services of a peer, each with the state that the services view shows.
func (p *snapshot) offerList(peer *adminpb.Peer) string {
	var offers []string
	for _, svc := range p.services {
		if i := slices.IndexFunc(svc.providers, func(p provider) bool { return p.peer == peer }); i >= 0 {
			state := cmp.Or(svc.providers[i].obstacle, svc.providers[i].health)
			if svc.providers[i].hasErrors() {
				state = "errors"
			}
			offers = append(offers, fmt.Sprintf("%s (%s, %s)", svc.name, svc.protocol, state))
		}
	}
	return commaList(offers)
}

// positionOf describes a peer's position in the query order and its latency group.
func positionOf(s *scene, p *adminpb.Peer) string {
	position, group := "not queried", "no latency group"
	if p.GetPosition() > 0 {
		position = fmt.Sprintf("position %d of %d", p.GetPosition(), len(s.snap.GetSelf().GetOrder()))
	}
	if p.GetGroup() != "" {
		group = "group " + p.GetGroup()
	}
	return position + ", " + group
}

// certificateWords describes when a certificate expires. If width w allows, it starts with a bar that
// shows the used part of the lifetime.
func certificateWords(s *scene, cert *adminpb.Leaf, w int) (words []word) {
	expiry := expiryOf("", cert, s.snap.GetTimeMs())
	if !expiry.known {
		return []word{{dim, fmt.Sprintf("epoch %d, expiry not known yet", cert.GetEpoch())}}
	}
	if barWidth, life := min(16, w-64), lifeOf(cert); life > 0 && barWidth > 3 {
		used := int((1 - min(max(expiry.left.Seconds()/life.Seconds(), 0), 1)) * float64(barWidth))
		words = []word{{expiry.style, strings.Repeat("█", used)}, {dim, strings.Repeat("░", barWidth-used) + " "}}
	}
	remaining := expiry.text()
	if expiry.left > 0 {
		remaining += " left"
	}
	until := s.clock(secondsToMillis(cert.GetNotAfter()), "01-02 15:04")
	return append(words, word{expiry.style | bold, remaining}, word{dim, fmt.Sprintf("  until %s, epoch %d", until, cert.GetEpoch())})
}

// chainOf lists the admissions from a peer back to the founder key.
func chainOf(s *scene, p *adminpb.Peer) string {
	chain := p.GetChain()
	if len(chain) == 0 {
		return "not reported by the node"
	}
	names := []string{name(p)}
	// The nominator of the last link is the founder key, which has no name.
	for _, link := range chain[:len(chain)-1] {
		names = append(names, s.snap.named(link.GetNominator()))
	}
	return strings.Join(append(names, "founder key"), " ← ")
}

// admittedMs returns when a peer became a member, in Unix milliseconds.
func admittedMs(p *adminpb.Peer) int64 {
	if len(p.GetChain()) == 0 {
		return 0
	}
	return secondsToMillis(p.GetChain()[0].GetIssuedAt())
}

// secondsToMillis converts Unix seconds to Unix milliseconds, clamped to the valid range.
func secondsToMillis(s int64) int64 { return min(max(s, 0), health.MaxMillis/1000) * 1000 }

// ago formats the time from ms to the snapshot.
func (s *scene) ago(ms int64) string {
	if ms == 0 {
		return "never"
	}
	return seconds(health.Millis(s.snap.GetTimeMs()-ms)) + " ago"
}

// blocks are the cells of a chart, by how many eighths of them are filled.
var blocks = []rune(" ▁▂▃▄▅▆▇█")

// plot draws samples as a filled chart that starts at 0, with values on the left axis and time on
// the bottom one. A column shows the highest of its samples, and stays empty if they are missing. A
// positive limit is drawn as a horizontal line.
func plot(a area, samples []float32, limit float64, format func(float64) string) {
	const axisWidth, minTop = 8, 0.05
	cols, rows := a.w-axisWidth-1, a.h-1
	_, top := bounds(samples)
	if cols < 4 || rows < 1 {
		return
	}
	if math.IsNaN(top) {
		a.put(0, 0, dim, "no samples yet")
		return
	}

	// Leave space above the samples and the limit. The minimum keeps noise around 0 from filling the chart.
	top = max(top*1.5, limit*1.1, minTop)

	if rows > 1 {
		a.right(axisWidth-2, rows-1, dim, "0")
	}
	a.right(axisWidth-2, 0, dim, format(top))
	for y := range rows {
		a.put(axisWidth-1, y, faint, "│")
	}

	// eighths returns the height of a value in eighths of a cell.
	eighths := func(v float64) int { return max(1, int(math.Round(v/top*float64(8*rows)))) }
	if limit > 0 {
		y := rows - 1 - (eighths(limit)-1)/8
		a.fill(axisWidth, y, cols, dim, '─')
		a.put(axisWidth, y, dim, "threshold ")
		a.put(0, y, dim, fmt.Sprintf("%*s", axisWidth-2, format(limit)))
	}

	for x := range cols {
		from := x * len(samples) / cols
		_, highest := bounds(samples[from:max(from+1, (x+1)*len(samples)/cols)])
		if math.IsNaN(highest) {
			continue
		}

		st := good
		if limit > 0 && highest > limit {
			st = warn
		}
		for y, remaining := rows-1, eighths(highest); remaining > 0; y, remaining = y-1, remaining-8 {
			a.put(axisWidth+x, y, st, string(blocks[min(remaining, 8)]))
		}
	}

	a.put(axisWidth-1, rows, faint, "└"+strings.Repeat("─", cols))
	a.put(axisWidth, rows, dim, "-"+health.ShortSpan(time.Duration(len(samples))*step)+" ")
	a.right(axisWidth+cols, rows, dim, " now")
}
