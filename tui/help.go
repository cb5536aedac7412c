package tui

import (
	"fmt"
	"slices"

	"github.com/charmbracelet/bubbles/key"
	tea "github.com/charmbracelet/bubbletea"
)

// helpKeyWidth is the width of the keys in a column of the help.
const helpKeyWidth = 7

// A helpPage is one screen of the help.
type helpPage struct {
	title   string
	columns []helpColumn
	spacing int // from the start of one column to the next
}

// A helpColumn holds lines of the help.
type helpColumn [][]word

// helpPages returns the guide, followed by the keys.
func helpPages(s *scene) []helpPage {
	body := s.body()
	w, h := body.w-4, max(2, body.h-2) // inside the card
	return append(guidePages(s, w, h), keyPages(s, w, h)...)
}

// keyPages flows the key map into columns of height h, and those into pages of width w.
func keyPages(s *scene, w, h int) (pages []helpPage) {
	columns := []helpColumn{nil}
	last := 0

	// add appends a line, in a new column if fewer than the needed lines are free. No column starts with a gap.
	add := func(needed int, line ...word) {
		if len(columns[last])+needed > h {
			columns = append(columns, nil)
			last++
		}
		if len(columns[last]) > 0 || len(line) > 0 {
			columns[last] = append(columns[last], line)
		}
	}

	for _, g := range s.ui.keys.groups() {
		// The gap and the title of a group stay in one column with its first key.
		add(3)
		add(2, word{bold, g.title})
		for _, b := range g.keys {
			add(1, helpLine(b, g.mark)...)
		}
	}

	// A page takes as many columns as fit at the width of its widest.
	for len(columns) > 0 {
		n := 1
		for n < len(columns) && (n+1)*columnWidth(columns[:n+1]) <= w {
			n++
		}
		pages = append(pages, helpPage{"keys", columns[:n], min(w/n, columnWidth(columns[:n])+8)})
		columns = columns[n:]
	}
	return pages
}

// columnWidth returns the width that the widest of the columns needs, including a gap.
func columnWidth(columns []helpColumn) (w int) {
	for _, line := range slices.Concat(columns...) {
		w = max(w, wordsWidth(line)+1)
	}
	return w
}

func helpLine(b key.Binding, mark string) []word {
	st := plain
	if !b.Enabled() {
		st = dim
	}
	return []word{{st | bold, pad(b.Help().Key, helpKeyWidth)}, {st, b.Help().Desc + mark}}
}

// drawHelp covers the body with a page of the help.
func drawHelp(a area, s *scene) {
	pages := helpPages(s)
	number := min(s.ui.helpPage, len(pages))
	page := pages[number-1]
	right := "? or esc to close"
	if number < len(pages) {
		right = "? for next page"
	}

	in := card(a, a.w, a.h, fmt.Sprintf("Help %d/%d: %s", number, len(pages), page.title), right)
	for i, column := range page.columns {
		for y, line := range column {
			in.words(i*page.spacing, y, line)
		}
	}
}

// turnHelpPage handles the keys that turn the pages of the open help, and reports whether k is one of them.
func (m *model) turnHelpPage(k tea.KeyMsg) bool {
	keys := m.ui.keys
	last := len(helpPages(&m.scene))
	switch {
	case k.Type == tea.KeyRight, key.Matches(k, keys.Down, keys.PageDown):
		m.ui.helpPage = min(m.ui.helpPage+1, last)
	case k.Type == tea.KeyLeft, key.Matches(k, keys.Up, keys.PageUp):
		m.ui.helpPage = max(min(m.ui.helpPage, last)-1, 1)
	default:
		return false
	}
	return true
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
