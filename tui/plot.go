package tui

import (
	"math"
	"slices"
	"strings"
	"time"
)

// dots are the bits of a braille cell, by row and column.
var dots = [4][2]rune{{0x01, 0x08}, {0x02, 0x10}, {0x04, 0x20}, {0x40, 0x80}}

// plot draws samples as braille dots, 2 by 4 per cell, with values on the left axis and time on the
// bottom one. A positive limit is drawn as a horizontal line. Missing samples are skipped.
func plot(a area, w []float32, limit float64, label func(float64) string) {
	const left = 8
	cols, rows := a.w-left-1, a.h-1
	lo, hi := bounds(w)
	if cols < 4 || rows < 1 {
		return
	}
	if math.IsNaN(lo) {
		a.put(0, 0, dim, "no samples yet")
		return
	}
	lo, hi = scale(lo, hi, limit)
	a.right(left-2, 0, dim, label(hi))
	if rows > 1 {
		a.right(left-2, rows-1, dim, label(lo))
	}
	for y := range rows {
		a.put(left-1, y, faint, "│")
	}
	height := float64(4*rows - 1)
	level := func(v float64) int { return int(math.Round((hi - v) / (hi - lo) * height)) }
	if limit > 0 && limit <= hi {
		a.fill(left, level(limit)/4, cols, faint, '─')
	}
	cells := make([]rune, cols*rows)
	for i, v := range w {
		f := float64(v)
		if math.IsNaN(f) || math.IsInf(f, 0) {
			continue
		}
		x := 0
		if len(w) > 1 {
			x = i * (2*cols - 1) / (len(w) - 1)
		}
		y := min(max(level(f), 0), 4*rows-1)
		cells[y/4*cols+x/2] |= dots[y%4][x%2]
	}
	for i, c := range cells {
		if c != 0 {
			a.put(left+i%cols, i/cols, good, string(0x2800|c))
		}
	}
	if limit > 0 && limit <= hi {
		// Label the line only where no samples are in the way.
		const text = "threshold "
		y := level(limit) / 4
		if y >= 0 && y < rows && cols >= len(text) && slices.Max(cells[y*cols:][:len(text)]) == 0 {
			a.put(left, y, dim, text)
		}
	}
	a.put(left-1, rows, faint, "└"+strings.Repeat("─", cols))
	a.put(left, rows, dim, "-"+span(time.Duration(len(w))*step)+" ")
	a.right(left+cols, rows, dim, " now")
}

// scale returns the range of the vertical axis, with padding. It starts at 0 if there is a limit.
func scale(lo, hi, limit float64) (float64, float64) {
	if limit > 0 {
		return 0, max(hi, limit*1.1)
	}
	padding := max((hi-lo)/10, math.Abs(hi)/50, 1e-6)
	return max(lo-padding, min(lo, 0)), hi + padding
}
