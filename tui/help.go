package tui

import (
	"slices"

	"github.com/charmbracelet/bubbles/key"
)

// helpWidth is what a column of keys with their words needs; it may have a third more.
const helpWidth = 37

// drawHelp lays a card with all keys over the body. It is made from the key map, in as many columns as it needs to fit.
func drawHelp(a area, s *scene) {
	groups := s.ui.keys.groups()
	columns, places, tallest := laid(groups, a)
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

// laid puts each group into the column that is the shortest, with a line between two groups. It tells the height of the tallest, and no
// columns where there is no room for groups.
func laid(groups []keyGroup, a area) (columns int, places []helpPlace, tallest int) {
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

// helpPages are the keys of each page where there is no room for groups; those of a demo have the words of the foot.
func helpPages(s *scene) [][]key.Binding {
	a := s.body()
	if columns, _, _ := laid(s.ui.keys.groups(), a); columns > 0 {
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

// helpColumns is how many columns a page without groups has.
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

// helpLegend says what the shapes mean.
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

// card clears a place in the middle and puts a frame round it.
func card(a area, w, h int, title, right string) area {
	w, h = min(w, a.w), min(h, a.h)
	out := a.at((a.w-w)/2, (a.h-h)/2, w, h)
	out.clear()
	return frame(out, title, []word{{dim, right}})
}

// drawChooser lists the columns, to be switched on and off.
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
