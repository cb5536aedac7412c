package tui

import (
	"strings"
	"unicode"

	"github.com/mattn/go-runewidth"
)

// A style is a cell's color, combined with the bold and reverse bits. A renderer converts it to
// escape sequences.
type style uint8

const (
	plain style = iota
	dim
	faint // frames and rules
	good
	warn
	bad
	colors          // number of colors
	bold      style = 8
	reverse   style = 16
	styles          = 32
	colorMask style = 7 // selects the color bits
)

// A cell is one character position. A double-width rune is followed by a cell whose rune is 0.
type cell struct {
	r     rune
	style style
}

// A canvas is a screen of cells. It clips what does not fit, so lines never wrap.
type canvas struct {
	w, h  int
	cells []cell
}

func newCanvas(w, h int) *canvas {
	c := &canvas{w: w, h: h, cells: make([]cell, w*h)}
	for i := range c.cells {
		c.cells[i].r = ' '
	}
	return c
}

// mute dims an area to show that its contents are out of date.
func (a area) mute() {
	for y := range a.h {
		row := a.c.cells[(a.y+y)*a.c.w+a.x:][:a.w]
		for x := range row {
			row[x].style = row[x].style&reverse | dim
		}
	}
}

// widths measures runes in cells. It treats ambiguous runes as narrow; --ascii is for terminals
// where they are wide.
var widths = runewidth.Condition{StrictEmojiNeutral: true}

func width(text string) int {
	n := 0
	for _, r := range text {
		n += runeWidth(r)
	}
	return n
}

// runeWidth returns the number of cells that r takes. A rune that printable replaces takes one.
func runeWidth(r rune) int {
	if r < 0x7f || isDrawing(r) || printable(r) != r {
		return 1
	}
	return widths.RuneWidth(r)
}

// isDrawing reports whether r is a box-drawing or block character.
func isDrawing(r rune) bool { return r >= 0x2500 && r < 0x25A0 }

// printable returns r, or a dot if r could control the terminal or has no fixed width.
func printable(r rune) rune {
	switch {
	case r >= ' ' && r < 0x7f, isDrawing(r):
		return r
	case !unicode.IsPrint(r) || isFlagHalf(r):
		return '·'
	}
	return r
}

// isFlagHalf reports whether r is a regional indicator, whose width depends on its neighbor.
func isFlagHalf(r rune) bool { return r >= 0x1F1E6 && r <= 0x1F1FF }

// An area is a rectangle of a canvas, with its own coordinates.
type area struct {
	c          *canvas
	x, y, w, h int
}

func (c *canvas) area() area { return area{c: c, w: c.w, h: c.h} }

// at returns a rectangle within the area, clipped to its bounds.
func (a area) at(x, y, w, h int) area {
	x, y = min(max(x, 0), a.w), min(max(y, 0), a.h)
	return area{c: a.c, x: a.x + x, y: a.y + y, w: min(max(w, 0), a.w-x), h: min(max(h, 0), a.h-y)}
}

// put writes text at x, y, clipped to the area, and returns the column after it.
func (a area) put(x, y int, s style, text string) int {
	for _, r := range text {
		n := runeWidth(r)
		if n == 0 {
			continue
		}
		if y >= 0 && y < a.h && x >= 0 && x+n <= a.w {
			a.c.set(a.x+x, a.y+y, n, cell{printable(r), s})
		}
		x += n
	}
	return x
}

// set writes a rune that is n cells wide. If it covers half of a wide rune, the other half becomes blank.
func (c *canvas) set(x, y, n int, with cell) {
	row := c.cells[y*c.w:][:c.w]
	if row[x].r == 0 {
		row[x-1].r = ' '
	}
	if x+n < c.w && row[x+n].r == 0 {
		row[x+n].r = ' '
	}
	row[x] = with
	if n == 2 {
		row[x+1] = cell{0, with.style}
	}
}

// right writes text so that it ends just before column x.
func (a area) right(x, y int, s style, text string) { a.put(x-width(text), y, s, text) }

// fill writes one rune n times.
func (a area) fill(x, y, n int, s style, r rune) {
	for i := range n {
		a.put(x+i, y, s, string(r))
	}
}

// clear empties the area.
func (a area) clear() {
	for y := range a.h {
		a.fill(0, y, a.w, plain, ' ')
	}
}

// text renders the canvas as lines without trailing spaces.
func (c *canvas) text(r *renderer) string {
	var b strings.Builder
	b.Grow(len(c.cells) * 2)
	for y := range c.h {
		if y > 0 {
			b.WriteByte('\n')
		}
		c.line(&b, c.cells[y*c.w:][:c.w], r)
	}
	return b.String()
}

// line writes a row of cells to b, with an escape sequence wherever the style changes.
func (c *canvas) line(b *strings.Builder, row []cell, r *renderer) {
	// Drop trailing spaces, unless reverse video makes them visible.
	for len(row) > 0 && row[len(row)-1].r == ' ' && (row[len(row)-1].style&reverse == 0 || !r.colored()) {
		row = row[:len(row)-1]
	}

	current := plain
	for i, cell := range row {
		if cell.r == 0 && i > 0 {
			// This is the second cell of a wide rune.
			continue
		}

		s := cell.style
		if cell.r == ' ' && s&reverse == 0 {
			s = current // a space is the same in every color
			if current&reverse != 0 {
				s = plain
			}
		}
		if s != current {
			b.WriteString(r.change(current, s))
			current = s
		}

		b.WriteRune(r.rune(cell.r))
		if r.ascii && i+1 < len(row) && row[i+1].r == 0 {
			b.WriteByte('?') // the second half of a wide rune
		}
	}

	if current != plain {
		b.WriteString(r.change(current, plain))
	}
}
