package tui

import (
	"slices"

	"github.com/charmbracelet/bubbles/key"
)

// helpKeyWidth is the width of the keys in a column of the help.
const helpKeyWidth = 7

// A helpColumn holds lines of the help: the titles of groups, their keys, and gaps between them.
type helpColumn [][]word

// helpPages flows the key map into columns, and those into pages. On the services page, its legend follows the keys.
// It also returns the width of a column.
func helpPages(s *scene) (pages [][]helpColumn, columnWidth int) {
	a := s.body()
	columns := []helpColumn{nil}
	columnHeight := max(2, a.h-2)
	last := 0

	// add appends a line, in a new column if fewer than the needed lines are free. No column starts with a gap.
	add := func(needed int, line ...word) {
		if len(columns[last])+needed > columnHeight {
			columns = append(columns, nil)
			last++
		}
		if len(columns[last]) > 0 || len(line) > 0 {
			columns[last] = append(columns[last], line)
			columnWidth = max(columnWidth, wordsWidth(line)+1)
		}
	}

	for _, g := range s.ui.keys.groups() {
		// The gap and the title of a group stay in one column with its first key.
		add(3)
		add(2, word{bold, g.title})
		for _, b := range g.keys {
			add(1, helpLine(b)...)
		}
	}

	if s.ui.page == servicesPage {
		add(len(servicesLegend) + 1)
		for _, line := range servicesLegend {
			add(1, line...)
		}
	}

	return slices.Collect(slices.Chunk(columns, max(1, (a.w-4)/columnWidth))), columnWidth
}

func helpLine(b key.Binding) []word {
	st := plain
	if !b.Enabled() {
		st = dim
	}
	return []word{{st | bold, pad(b.Help().Key, helpKeyWidth)}, {st, b.Help().Desc}}
}

// drawHelp covers the body with a page of the key map, and with the legend if that fits beside it.
func drawHelp(a area, s *scene) {
	pages, columnWidth := helpPages(s)
	right := "? or esc to close"
	if s.ui.helpPage < len(pages) {
		right = "? for next page"
	}
	in := card(a, a.w, a.h, "Help", right)
	columns := pages[min(s.ui.helpPage, len(pages))-1]
	if (len(columns)+1)*columnWidth <= in.w {
		columns = append(columns, helpLegend)
	}
	for i, column := range columns {
		for y, line := range column {
			in.words(i*min(in.w/len(columns), columnWidth+8), y, line)
		}
	}
}

// helpLegend explains the glyphs.
var helpLegend = helpColumn{
	{{bold, "Symbols"}},
	{{good, "● "}, {plain, "alive"}}, {{warn, "◐ "}, {plain, "alive, unreachable"}}, {{warn, "▲ "}, {plain, "late"}},
	{{bad, "✗ "}, {plain, "dead"}}, {{dim, "○ "}, {plain, "left"}}, {{bad, "⊘ "}, {plain, "evicted"}}, {{bold, "~ "}, {plain, "relayed"}},
	{{good, "▮ "}, {plain, "heartbeat"}}, {{dim, "· "}, {plain, "no heartbeat"}}, {{bold, "┃ "}, {plain, "failure threshold"}},
	{{bold, "! "}, {plain, "needs attention"}}, {{bold, "↓ "}, {plain, "data converging"}},
	{{bold, "* "}, {plain, "replication off"}},
}

// servicesLegend explains the terms of the services page.
var servicesLegend = helpColumn{
	{{bold, "Services"}},
	{{bad, "✗ errors"}}, {{plain, "  most calls fail"}},
	{{warn, "▲ errors"}}, {{plain, "  only on some providers"}},
	{{good, "○ draining"}}, {{plain, "  takes no new calls"}},
	{{bad, "✗ unhealthy"}}, {{plain, "  or a peer is draining"}},
	{{bold, "FAILED"}}, {{plain, "  errors that steer calls"}}, {{plain, "  to other providers"}},
	{{bold, "ERRORS"}}, {{plain, "  of a provider or method:"}}, {{plain, "  all but cancellations"}},
}

// card clears and frames a centered rectangle, and returns its inside.
func card(a area, w, h int, title, right string) area {
	w, h = min(w, a.w), min(h, a.h)
	out := a.at((a.w-w)/2, (a.h-h)/2, w, h)
	out.clear()
	return frame(out, title, []word{{dim, right}})
}

// drawChooser lists the table's columns so that the user can toggle them.
func drawChooser(a area, s *scene) {
	in := card(a, 66, min(a.h, int(columnKinds)+2), "Columns", "space to toggle, esc to close")
	top := scroll(0, s.ui.choice, in.h, int(columnKinds))
	for y := range in.h {
		k := top + y
		if k >= int(columnKinds) {
			return
		}
		box := "[x] "
		if s.ui.hidden[k] {
			box = "[ ] "
		}
		st := plain
		if k == s.ui.choice {
			in.put(0, y, bold, "▸")
			st = bold
		}
		x := in.put(2, y, st, box+pad(columns[k].title, 10))
		in.put(x+1, y, dim, fit(columns[k].help, in.w-x-1))
	}
}
