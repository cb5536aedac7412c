package tui

import "slices"

// A panelKind is one of the overview's panels.
type panelKind int

const (
	noPanel panelKind = iota
	mapPanel
	peersPanel
	dataPanel
	certsPanel
	eventsPanel
	panelKinds
	peerPanel  // beside the table on a wide screen; it also has its own page
	usagePanel // the services, relays and roles in use
)

// panel draws a panel's border and title, and returns its inside. Unless framed, the border is a
// single line at the top.
func panel(a area, framed bool, title string, right []word) area {
	if a.w < 4 || a.h < 1 {
		return area{c: a.c}
	}
	if framed {
		return frame(a, title, right)
	}
	drawTopBorder(a, 2, title, right)
	return a.at(1, 1, a.w-1, a.h-1)
}

// frame draws a full border with a title, and returns the area inside it.
func frame(a area, title string, right []word) area {
	a.fill(0, a.h-1, a.w, faint, '─')
	for y := 1; y < a.h-1; y++ {
		a.put(0, y, faint, "│")
		a.put(a.w-1, y, faint, "│")
	}
	a.put(0, 0, faint, "╭")
	a.put(a.w-1, 0, faint, "╮")
	a.put(0, a.h-1, faint, "╰")
	a.put(a.w-1, a.h-1, faint, "╯")
	drawTopBorder(a.at(1, 0, a.w-2, 1), 1, title, right)
	return a.at(2, 1, a.w-4, a.h-2)
}

// drawTopBorder draws a line with a title, and with the words in right at its end if they fit.
func drawTopBorder(a area, indent int, title string, right []word) {
	a.fill(0, 0, a.w, faint, '─')
	x := a.put(indent, 0, bold, fit(" "+title+" ", a.w-2*indent))
	if at := a.w - indent - wordsWidth(right) - 2; wordsWidth(right) > 0 && at > x {
		a.words(at, 0, slices.Concat([]word{{faint, " "}}, right, []word{{faint, " "}}))
	}
}
