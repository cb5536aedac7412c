package tui

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// A columnKind is a column of the table of peers.
type columnKind int

const (
	stateColumn columnKind = iota
	nameColumn
	releaseColumn
	rolesColumn
	tagsColumn
	groupColumn
	placeColumn
	latencyColumn
	heartbeatColumn
	medianColumn
	p99Column
	ageColumn
	barColumn
	divergenceColumn
	expiryColumn
	epochColumn
	modeColumn
	depthColumn
	witnessColumn
	addressColumn
	columnKinds
)

// A column describes a table column. The state, heartbeat and bar columns have no cell function,
// because drawRow draws them.
type column struct {
	title string
	help  string
	width int
	left  bool // left-aligned
	cell  func(s *scene, p *adminpb.Peer) word
}

// priority is the order in which columns get space when they do not all fit.
var priority = []columnKind{
	stateColumn, nameColumn, ageColumn, barColumn, releaseColumn, heartbeatColumn, latencyColumn, groupColumn, rolesColumn, placeColumn,
	p99Column, medianColumn, witnessColumn, modeColumn, epochColumn, depthColumn, addressColumn, divergenceColumn, tagsColumn, expiryColumn,
}

// hiddenByDefault marks the columns that the user must enable with c.
var hiddenByDefault = [columnKinds]bool{
	placeColumn: true, medianColumn: true, p99Column: true, epochColumn: true, modeColumn: true, depthColumn: true, witnessColumn: true, addressColumn: true,
}

var columns = [columnKinds]column{
	stateColumn: {title: "STATE", help: "peer state, or why the peer is dead", width: 9, left: true},
	nameColumn: {title: "PEER", help: "peer name", left: true, cell: func(_ *scene, p *adminpb.Peer) word {
		return word{plain, name(p)}
	}},
	releaseColumn: {title: "RELEASE", help: "version of g2g; shown only if they differ", width: 7, left: true, cell: func(_ *scene, p *adminpb.Peer) word {
		return word{plain, orDash(p.GetRelease())}
	}},
	rolesColumn: {title: "ROLES", help: "granted roles; shown only if roles are in use", width: 5, left: true, cell: func(_ *scene, p *adminpb.Peer) word {
		return roleCell(p.GetRoles())
	}},
	tagsColumn: {title: "TAGS", help: "tags; shown only if a peer has any", width: 4, left: true, cell: func(_ *scene, p *adminpb.Peer) word {
		return word{plain, orDash(tagList(p))}
	}},
	groupColumn: {title: "GROUP", help: "latency group; A is the nearest", width: 5, left: true, cell: func(_ *scene, p *adminpb.Peer) word {
		return word{plain, "  " + orDash(p.GetGroup())}
	}},
	placeColumn: {title: "#", help: "position in the query order", width: 3, cell: func(_ *scene, p *adminpb.Peer) word {
		if p.GetPosition() == 0 {
			return word{dim, "·"}
		}
		return word{plain, fmt.Sprint(p.GetPosition())}
	}},
	latencyColumn: {title: "RTT", help: "estimated round-trip time; ~ if relayed", width: 6, cell: func(_ *scene, p *adminpb.Peer) word {
		return word{plain, rtt(p)}
	}},
	heartbeatColumn: {title: "HEARTBEATS", help: "heartbeats in the last minute", width: strips[0], left: true},
	medianColumn: {title: "MEDIAN", help: "median of the raw RTT samples", width: 7, cell: func(_ *scene, p *adminpb.Peer) word {
		return word{plain, latency(orNaN(p.MedianMs))}
	}},
	p99Column: {title: "P99", help: "99th percentile of the raw RTT samples", width: 7, cell: func(_ *scene, p *adminpb.Peer) word {
		return word{plain, latency(orNaN(p.P99Ms))}
	}},
	ageColumn: {title: "AGE", help: "staleness: age of the latest heartbeat", width: 5, cell: func(_ *scene, p *adminpb.Peer) word {
		return word{ageStyle(p), health.ShortSpan(health.Millis(p.GetAgeMs()))}
	}},
	barColumn:        {title: "THRESHOLD", help: "age against the threshold, or why it is dead", left: true},
	divergenceColumn: {title: "DATA", help: "how the peer's data compare with this node's", width: 7, left: true, cell: dataCell},
	expiryColumn: {title: "CERT", help: "time until the certificate expires", width: 6, cell: func(s *scene, p *adminpb.Peer) word {
		end := expiryOf("", p.GetLeaf(), s.snap.GetTimeMs())
		st := end.style
		if st != plain {
			st |= bold
		}
		if end.known && end.left <= 0 {
			return word{st, "0s!"} // "expired" is wider than the column
		}
		return word{st, end.text()}
	}},
	epochColumn: {title: "EPOCH", help: "certificate sequence number", width: 10, cell: func(_ *scene, p *adminpb.Peer) word {
		if p.GetLeaf().GetEpoch() == 0 {
			return word{dim, "-"}
		}
		return word{plain, fmt.Sprint(p.GetLeaf().GetEpoch())}
	}},
	modeColumn: {title: "MODE", help: "server or client", width: 6, left: true, cell: func(_ *scene, p *adminpb.Peer) word {
		return word{plain, orDash(p.GetMode())}
	}},
	depthColumn: {title: "DEPTH", help: "length of the admission chain", width: 5, cell: func(_ *scene, p *adminpb.Peer) word {
		return word{plain, fmt.Sprint(p.GetDepth())}
	}},
	witnessColumn: {title: "WIT", help: "witnesses: other members suspecting the peer", width: 3, cell: func(_ *scene, p *adminpb.Peer) word {
		return word{plain, fmt.Sprint(p.GetWitnesses())}
	}},
	addressColumn: {title: "ADDRESS", help: "first advertised address", width: 21, left: true, cell: func(_ *scene, p *adminpb.Peer) word {
		if len(p.GetAddresses()) == 0 {
			return word{dim, "-"}
		}
		return word{plain, p.GetAddresses()[0]}
	}},
}

// rtt formats the peer's RTT, with "~" in front if the connection goes through a relay.
func rtt(p *adminpb.Peer) string {
	text := latency(latencyOf(p))
	if p.GetVia() != nil && p.LatencyMs != nil {
		return "~" + text
	}
	return text
}

func orDash(text string) string { return cmp.Or(text, "-") }

// ageStyle returns the style of a peer's heartbeat age, which is highlighted if the peer's state is a problem.
func ageStyle(p *adminpb.Peer) style {
	switch m := markOf(p); m.style {
	case warn, bad:
		return m.style | bold
	}
	return plain
}

// A placedColumn is a column with its position and width.
type placedColumn struct {
	kind columnKind
	x, w int
}

const (
	gap     = 1  // between columns
	minBar  = 12 // minimum useful width of a bar
	wideBar = 26 // width at which the bar's column fits the full downReason
	margin  = 1  // for the cursor
)

// strips lists the widths of the heartbeat strip at which a minute fills whole cells.
var strips = []int{12, 20, 30, 40}

// minWidths returns the minimum column widths for a table of width w.
func minWidths(s *scene, rows []*adminpb.Peer, w int) (widths [columnKinds]int) {
	for k := range columns {
		widths[k] = columns[k].width
	}
	widths[nameColumn] = 4
	// Names, releases, roles and tags get the width of their longest value, up to a fraction of the table.
	for _, p := range rows {
		widths[nameColumn] = max(widths[nameColumn], width(name(p)))
		if p.GetVia() != nil {
			widths[latencyColumn] = columns[latencyColumn].width + len("~")
		}
		widths[releaseColumn] = max(widths[releaseColumn], min(width(p.GetRelease()), w/6))
		widths[rolesColumn] = max(widths[rolesColumn], min(width(roleCell(p.GetRoles()).text), w/6))
		if len(p.GetTags()) > 0 && widths[tagsColumn] < w/5 {
			widths[tagsColumn] = max(widths[tagsColumn], min(width(tagList(p)), w/5))
		}
	}
	widths[nameColumn] = min(widths[nameColumn], max(8, w/7))
	widths[barColumn] = minBar
	if !s.snap.byHash {
		widths[divergenceColumn] = len("DIVERGED")
	}
	if w < 70 {
		widths[stateColumn] = 6
	}
	return widths
}

// layout positions the columns. It drops those that do not fit, and gives spare width to the bar.
func layout(s *scene, rows []*adminpb.Peer, w int) []placedColumn {
	widths := minWidths(s, rows, w)
	shown := [columnKinds]bool{}
	unused := map[columnKind]bool{
		releaseColumn: !s.snap.mixedReleases, rolesColumn: !s.snap.hasRoles, divergenceColumn: !s.snap.hasData,
		tagsColumn: !slices.ContainsFunc(s.snap.GetPeers(), func(p *adminpb.Peer) bool { return len(p.GetTags()) > 0 }),
	}

	total := margin
	for _, k := range priority {
		shown[k] = !s.ui.hidden[k] && !unused[k] && total+widths[k]+gap <= w
		if shown[k] {
			total += widths[k] + gap
		}
	}

	// Widen the heartbeat strip as long as the bar can still grow to wideBar.
	for _, wider := range strips {
		if grow := wider - widths[heartbeatColumn]; shown[heartbeatColumn] && grow > 0 && total+grow+wideBar-minBar <= w {
			widths[heartbeatColumn] = wider
			total += grow
		}
	}
	if shown[barColumn] && total < w {
		widths[barColumn] += min(w-total, 60)
	}

	var slots []placedColumn
	x := margin
	for k := range shown {
		if shown[k] {
			slots = append(slots, placedColumn{columnKind(k), x, widths[k]})
			x += widths[k] + gap
		}
	}
	return slots
}

// drawPeers draws the peer table: a line about staleness, a header, and the rows around the selected one.
func drawPeers(a area, s *scene) {
	rows := s.rows()
	visible := max(0, a.h-tableBorder(s.framed())-tableHead)
	cursor := peerIndex(rows, s.ui.cursor)
	top := scroll(s.ui.top, cursor, visible, len(rows))

	title := tableTitle(s)
	right := tableRight(s, top, min(top+visible, len(rows)), len(rows))
	if width(title)+wordsWidth(right)+titlePadding > a.w {
		right = right[:1] // the row count matters more than the sort order
	}

	in := panel(a, s.framed(), title, right)
	if in.w == 0 || in.h == 0 {
		return
	}

	drawPhrases(in.at(0, 0, in.w, 1), stalenessVerdict(s))
	in = withCursorColumn(in.at(0, 1, in.w, in.h))
	slots := layout(s, rows, in.w)
	drawHeader(in, s, slots)

	switch {
	case s.ui.filter.err != nil:
		for y, line := range wrap(strings.ReplaceAll(s.ui.filter.err.Error(), "\n", "; "), in.w-margin) {
			in.put(margin, y+1, warn, line)
		}
	case len(rows) == 0 && s.ui.filter.text != "":
		in.put(margin, 1, dim, "no peers match the filter")
	case len(rows) == 0:
		in.put(margin, 1, dim, "no peers yet")
	}

	for y, p := range rows[top:min(top+visible, len(rows))] {
		drawRow(in, y+1, s, p, slots, top+y == cursor && s.ui.cursor != "")
	}
}

// tableHead is the number of lines above the rows: the staleness summary and the column titles.
const tableHead = 2

// tableBorder returns the number of lines that a panel's border takes.
func tableBorder(framed bool) int {
	if framed {
		return 2
	}
	return 1
}

// titlePadding is the least width that a panel's top edge needs around its two texts.
const titlePadding = 10

func tableTitle(s *scene) string {
	const title = "Peers / Signature staleness"
	if s.ui.filter.text != "" {
		return "[/" + s.ui.filter.text + "] " + title
	}
	return title
}

// tableRight returns the range of visible rows and the sort order, for the right end of the table's
// border. from counts from 0, and to is exclusive.
func tableRight(s *scene, from, to, total int) []word {
	if len(s.snap.GetPeers()) == 0 {
		return nil
	}
	if total > 0 {
		from++
	}
	direction := "▾"
	if s.ui.backward {
		direction = "▴"
	}
	rowRange := fmt.Sprintf("%d-%d of %d", from, to, total)
	if all := len(s.snap.GetPeers()); all != total {
		rowRange += fmt.Sprintf(" (%d total)", all)
	}
	sorted := "  sorted by "
	if s.ui.sort == byWorst {
		sorted = "  "
	}
	return []word{{plain, rowRange}, {dim, sorted}, {plain, sorts[s.ui.sort].name + " " + direction}}
}

func drawHeader(a area, s *scene, slots []placedColumn) {
	for _, slot := range slots {
		c := columns[slot.kind]
		st := dim
		if sorts[s.ui.sort].column == slot.kind {
			st = bold
		}
		if c.left && slot.kind != barColumn {
			a.put(slot.x, 0, st, fit(c.title, slot.w))
		} else {
			a.right(slot.x+slot.w, 0, st, c.title)
		}
	}
}

func drawRow(a area, y int, s *scene, p *adminpb.Peer, slots []placedColumn, selected bool) {
	if selected {
		a.put(0, y, bold, "▸")
	}

	m := markOf(p)
	for _, slot := range slots {
		switch slot.kind {
		case stateColumn:
			x := a.put(slot.x, y, m.style|bold, m.glyph)
			st := m.style
			if m.style == good {
				st = plain
			}
			text := m.word
			if slot.w < columns[stateColumn].width {
				text = m.brief
			}
			a.put(x+1, y, st, fit(text, slot.w-2))
		case heartbeatColumn:
			drawHeartbeats(a.at(slot.x, y, slot.w, 1), s, p)
		case barColumn:
			drawBar(a.at(slot.x, y, slot.w, 1), s, p)
		default:
			drawCell(a, y, s, p, slot, selected)
		}
	}
}

func drawCell(a area, y int, s *scene, p *adminpb.Peer, slot placedColumn, selected bool) {
	col := columns[slot.kind]
	value := col.cell(s, p)
	text := fit(value.text, slot.w)
	if slot.kind == nameColumn {
		text = fitName(value.text, slot.w)
	}
	st := value.style
	if gone(p) {
		st = dim
	}
	if col.left {
		if selected && slot.kind == nameColumn {
			st, text = st|reverse|bold, pad(text, slot.w)
		}
		a.put(slot.x, y, st, text)
		return
	}
	a.right(slot.x+slot.w, y, st, text)
}
