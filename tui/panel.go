package tui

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
	peerPanel // beside the table on a wide screen; it also has its own page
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
	a.fill(0, 0, a.w, faint, '─')
	drawPanelTitle(a, 2, a.w-2, title, right)
	return a.at(1, 1, a.w-1, a.h-1)
}

func frame(a area, title string, right []word) area {
	a.fill(0, 0, a.w, faint, '─')
	a.fill(0, a.h-1, a.w, faint, '─')
	for y := 1; y < a.h-1; y++ {
		a.put(0, y, faint, "│")
		a.put(a.w-1, y, faint, "│")
	}
	a.put(0, 0, faint, "╭")
	a.put(a.w-1, 0, faint, "╮")
	a.put(0, a.h-1, faint, "╰")
	a.put(a.w-1, a.h-1, faint, "╯")
	drawPanelTitle(a, 2, a.w-2, title, right)
	return a.at(2, 1, a.w-4, a.h-2)
}

// drawPanelTitle writes a title into the top border, and the words in right at its end if they fit.
func drawPanelTitle(a area, from, to int, title string, right []word) {
	x := a.put(from, 0, bold, fit(" "+title+" ", to-from))
	n := wordsWidth(right)
	if n == 0 || to-n-2 < x+1 {
		return
	}
	at := to - n - 2
	at = a.put(at, 0, faint, " ")
	at = a.words(at, 0, right)
	a.put(at, 0, faint, " ")
}
