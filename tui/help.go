package tui

import (
	"slices"

	"github.com/charmbracelet/bubbles/key"
)

// helpWidth is the minimum width of a help column. A column can be a third wider.
const helpWidth = 37

// drawHelp draws a card over the body that lists the key map in as many columns as it needs.
func drawHelp(a area, s *scene) {
	groups := s.ui.keys.groups()
	columns, places, tallest := layoutHelp(groups, a)
	if columns == 0 {
		drawHelpPage(a, s)
		return
	}
	in := card(a, columns*helpWidth*4/3+4, tallest+len(helpLegend)+3, "Help", "? or esc to close")
	for i, g := range groups {
		column := in.at(places[i].column*in.w/columns, places[i].y, in.w/columns-1, len(g.keys)+1)
		column.put(0, 0, bold, fit(g.title, column.w))
		for j, b := range g.keys {
			helpLine(column.at(0, 1+j, column.w, 1), b)
		}
	}
	for i, line := range helpLegend {
		in.words(0, in.h-len(helpLegend)+i, line)
	}
}

// A helpPlace is where a group of keys begins.
type helpPlace struct{ column, y int }

// layoutHelp puts each group into the shortest column, with a blank line between groups. It also
// returns the height of the tallest column. columns is 0 if the groups do not fit.
func layoutHelp(groups []keyGroup, a area) (columns int, places []helpPlace, tallest int) {
	for columns := 2; columns*helpWidth+4 <= a.w; columns++ {
		heights, places := make([]int, columns), []helpPlace(nil)
		for _, g := range groups {
			shortest := slices.Index(heights, slices.Min(heights))
			places = append(places, helpPlace{shortest, heights[shortest]})
			heights[shortest] += len(g.keys) + 2
		}
		if tallest := slices.Max(heights) - 1; tallest+len(helpLegend)+3 <= a.h {
			return columns, places, tallest
		}
	}
	return 0, nil, 0
}

// helpPages returns the keys on each help page, or one empty page if the grouped layout fits. Demo
// controls use their footer labels.
func helpPages(s *scene) [][]key.Binding {
	a := s.body()
	if columns, _, _ := layoutHelp(s.ui.keys.groups(), a); columns > 0 {
		return make([][]key.Binding, 1)
	}
	var keys []key.Binding
	for _, g := range s.ui.keys.groups() {
		keys = append(keys, g.keys...)
	}
	for i, brief := range s.ui.briefs {
		b := &keys[len(keys)-len(s.ui.briefs)+i]
		*b = bind(b.Help().Key, brief)
	}
	return slices.Collect(slices.Chunk(keys, helpColumns(a)*max(1, a.h-2)))
}

// helpColumns returns the number of columns on an ungrouped help page.
func helpColumns(a area) int { return max(1, (a.w-4)/24) }

func drawHelpPage(a area, s *scene) {
	pages, right := helpPages(s), "? or esc to close"
	if s.ui.help < len(pages) {
		right = "? for next page"
	}
	in := card(a, a.w, a.h, "Help", right)
	for i, b := range pages[min(s.ui.help, len(pages))-1] {
		if columns := helpColumns(a); in.h > 0 {
			helpLine(in.at(i/in.h*in.w/columns, i%in.h, in.w/columns-1, 1), b)
		}
	}
}

func helpLine(a area, b key.Binding) {
	st := plain
	if !b.Enabled() {
		st = dim
	}
	a.put(0, 0, st|bold, b.Help().Key)
	a.put(7, 0, st, fit(b.Help().Desc, a.w-7))
}

// helpLegend explains the glyphs.
var helpLegend = [][]word{
	{
		{good, "●"}, {plain, " alive  "}, {warn, "◐"}, {plain, " alive, unreachable  "}, {warn, "▲"}, {plain, " late  "},
		{bad, "✗"}, {plain, " dead  "}, {dim, "○"}, {plain, " left  "}, {bad, "⊘"}, {plain, " evicted  "},
		{bold, "~"}, {plain, " relayed"},
	},
	{
		{good, "▮"}, {plain, " heartbeat  "}, {dim, "·"}, {plain, " no heartbeat  "}, {bold, "┃"}, {plain, " failure threshold  "},
		{bold, "!"}, {plain, " needs attention  "}, {bold, "↓"}, {plain, " data converging"},
	},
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
