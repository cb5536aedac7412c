package tui

import (
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// A chart is the layout of the map. A stop is a peer of the query order that fits on the map.
type chart struct {
	a       area
	scene   *scene
	rows    []int // the line of each lane
	left    int   // width of the lane labels
	stops   []*adminpb.Place
	at      []int  // columns of the stops, and of the end
	prefix  string // common prefix that long names omit
	skipped int    // column of the peers that are not queried
}

// drawMap draws the peers on lanes by RTT, joined by a line in query order.
func drawMap(a area, s *scene) {
	order, lanes := s.snap.GetSelf().GetOrder(), s.snap.lanes
	title := "Latency groups"
	if s.snap.provisional {
		title += " (provisional)"
	}
	title += " / Query order"
	if len(order) > 0 {
		if first := ": " + s.snap.named(order[0].GetId()) + " first"; width(title+first) <= a.w-6 {
			title += first
		}
	}
	in := panel(a, s.framed(), title, []word{{dim, "read left to right"}})
	if len(lanes) == 0 {
		in.put(0, 0, dim, "no peers to query yet")
		return
	}
	c := newChart(in, s, lanes, order)
	c.drawLabels(lanes)
	c.drawPath()
	c.drawRest(order[len(c.stops):])
	c.drawSkipped(lanes)
	c.drawFooter(len(order))
}

const (
	wideLabels   = 19 // columns before the lanes
	narrowLabels = 15 // the same on a narrow screen
	longestLabel = 14 // of a peer
	restWidth    = 4  // for the number of a lane's peers that do not fit
)

// newChart lays out the map, with as many stops as fit.
func newChart(in area, s *scene, lanes []lane, order []*adminpb.Place) *chart {
	c := &chart{a: in, scene: s, left: wideLabels, prefix: commonPrefix(s.snap.GetPeers())}
	if in.w < 70 {
		c.left = narrowLabels
	}
	c.rows = rowsOf(len(lanes), max(1, in.h-1))
	avail := in.w - c.left - c.skippedWidth(lanes)
	c.place(order, avail)
	c.skipped = c.at[len(c.stops)] + 1
	if len(c.stops) < len(order) {
		// Not all peers fit, so place them again with space for the number of the others.
		c.place(order, avail-restWidth)
		c.skipped = c.at[len(c.stops)] + 1 + restWidth
	}
	return c
}

// place assigns columns to as many stops as fit. All get the same width if possible, and otherwise
// the width of their names.
func (c *chart) place(order []*adminpb.Place, avail int) {
	var widths []int
	sum, widest := 0, 0
	for _, p := range order {
		w := min(width(c.label(p.GetId())), longestLabel) + 2
		sum += w
		if sum > avail {
			break
		}
		widths = append(widths, w)
		widest = max(widest, w)
	}
	n := len(widths)
	if n > 0 && widest*n <= avail {
		widths = slices.Repeat([]int{widest}, n)
		sum = widest * n
	}
	c.stops = order[:n]
	c.at = []int{c.left}
	for i, w := range widths {
		spacing := min(max(avail-sum, 0)/n, 3) // this stop's share of the spare width
		c.at = append(c.at, c.at[i]+w+spacing)
	}
}

// rowsOf assigns each lane to one of the given number of lines. If there are too few lines, the middle lanes share one.
func rowsOf(lanes, lines int) []int {
	rows := make([]int, lanes)
	for i := range rows {
		rows[i] = i
		if excess := lanes - lines; excess > 0 && i > lines/2 {
			rows[i] = max(lines/2, i-excess)
		}
	}
	return rows
}

// label returns a peer's name. A name that is too long loses the prefix that it shares with others.
func (c *chart) label(id string) string {
	full := c.scene.snap.named(id)
	if rest, ok := strings.CutPrefix(full, c.prefix); ok && c.prefix != "" && width(full) > longestLabel {
		return "…" + rest
	}
	return full
}

// skippedWidth returns the width for the peers that are not queried, at most a third of a lane.
func (c *chart) skippedWidth(lanes []lane) int {
	widest := 0
	for _, l := range lanes {
		laneWidth := 0
		for _, p := range l.skipped {
			laneWidth += width(c.label(p.GetId())) + 2
		}
		widest = max(widest, laneWidth)
	}
	if widest > 0 {
		widest = max(widest, len("skipped")) + 1
	}
	return min(widest, (c.a.w-c.left)/3)
}

// drawLabels draws the letter, label and RTT of each lane. Lanes that share a line get one label for all.
func (c *chart) drawLabels(lanes []lane) {
	for i, l := range lanes {
		y := c.rows[i]
		if i > 0 && c.rows[i-1] == y { // this lane shares a line with the previous one
			c.a.at(0, y, c.left, 1).clear()
			first, label := slices.Index(c.rows, y), "…"
			if lanes[first].letter != "" && l.letter != "" {
				label = lanes[first].letter + "-" + l.letter
			}
			c.a.put(0, y, bold, label)
			c.a.right(c.left-2, y, plain, fmt.Sprintf("%d groups", i-first+1))
			c.a.put(c.left-1, y, faint, "│")
			continue
		}

		text := laneWord(lanes, i)
		x := max(2, c.a.put(0, y, bold, fit(l.letter, 2))+1)
		if text == "down" {
			c.a.put(0, y, bold|bad, "✗")
		}

		if c.left < wideLabels {
			text = strings.NewReplacer("farthest", "far", "nearest", "near").Replace(text)
		}

		st := plain
		if text == "down" {
			st = bad
		}
		c.a.put(x, y, st, text)

		if l.ms > 0 {
			c.a.right(c.left-2, y, plain, latency(l.ms))
		}
		c.a.put(c.left-1, y, faint, "│")
	}
}

// row returns the line of an entry in the query order.
func (c *chart) row(p *adminpb.Place) int {
	return c.rows[c.scene.snap.laneOf[p.GetId()]]
}

// drawPath draws the stops, and the line that leads from each to the next.
func (c *chart) drawPath() {
	for i, stop := range c.stops {
		x, y := c.at[i], c.row(stop)
		end := c.drawPeer(x, y, c.scene.snap.byID[stop.GetId()], c.label(stop.GetId()), c.at[i+1]-x-1)
		if i+1 == len(c.stops) {
			break
		}
		joint := c.at[i+1] - 1 // the column in which the line changes lanes
		nextY := c.row(c.stops[i+1])
		c.a.fill(end, y, joint-end, good, '━')
		c.a.put(joint, y, good, "━")
		if nextY == y {
			continue
		}
		leave, arrive := "┓", "┗"
		if nextY < y {
			leave, arrive = "┛", "┏"
		}
		for between := min(y, nextY) + 1; between < max(y, nextY); between++ {
			c.a.put(joint, between, good, "┃")
		}
		c.a.put(joint, y, good, leave)
		c.a.put(joint, nextY, good, arrive)
	}
}

// drawRest shows at the end of each lane how many of its stops do not fit.
func (c *chart) drawRest(rest []*adminpb.Place) {
	counts := map[int]int{}
	for _, p := range rest {
		counts[c.row(p)]++
	}
	for y, n := range counts {
		c.a.put(c.at[len(c.stops)], y, dim, fmt.Sprintf("+%d", n))
	}
}

// drawPeer draws a peer's glyph and name in width w, and returns the column after them. A selected peer is
// in reverse video. Without colors, an arrow replaces its glyph if it is healthy.
func (c *chart) drawPeer(x, y int, p *adminpb.Peer, label string, w int) int {
	m := mark{glyph: "●", style: dim}
	if p != nil {
		m = markOf(p)
	}
	st, glyph := plain, m.glyph
	if p != nil && p.GetId() == c.scene.ui.cursor {
		st = reverse
		if !c.scene.renderer.colored() && m.style == good {
			glyph = "▸"
		}
	}
	x = c.a.put(x, y, m.style|bold, glyph)
	return c.a.put(x, y, st, fit(label, w-1))
}

// drawSkipped draws the peers that are not queried at the end of their lanes.
func (c *chart) drawSkipped(lanes []lane) {
	anySkipped := false
	nextFreeX := make([]int, c.a.h)
	for i, l := range lanes {
		y := c.rows[i]
		x := max(c.skipped, nextFreeX[y])
		for k, p := range l.skipped {
			anySkipped = true
			label := c.label(p.GetId())
			rest := len(l.skipped) - k
			reserved := 0 // for the number of the peers after this one
			if rest > 1 {
				reserved = restWidth
			}

			if x+width(label)+1 > c.a.w-reserved {
				c.a.put(x, y, dim, fmt.Sprintf("+%d", rest))
				break
			}
			x = c.drawPeer(x, y, p, label, c.a.w-x) + 1
		}
		nextFreeX[y] = x
	}

	if anySkipped {
		c.a.put(c.skipped, c.footerRow(), dim, fit("skipped", c.a.w-c.skipped))
	}
}

// footerRow returns the line below the lanes.
func (c *chart) footerRow() int { return slices.Max(c.rows) + 1 }

// drawFooter numbers the stops where the numbers fit. It adds an ellipsis if the query order has more peers than stops.
func (c *chart) drawFooter(orderLength int) {
	y := c.footerRow()
	nextFreeX := 0
	for i := range c.stops {
		text := health.Ordinal(i + 1)
		if x := c.at[i]; x >= nextFreeX && x+width(text) < c.skipped {
			nextFreeX = c.a.put(x, y, dim, text) + 1
		}
	}
	if len(c.stops) < orderLength {
		c.a.put(c.at[len(c.stops)], y, dim, "…")
	}
	c.a.right(c.left-1, y, dim, "queried")
}
