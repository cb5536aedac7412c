package tui

import (
	"fmt"
	"math"
	"strings"
	"time"
)

// blocks are the cells of a chart, by how many eighths of them are filled.
var blocks = []rune(" ▁▂▃▄▅▆▇█")

// plot draws samples as a filled chart that starts at 0, with values on the left axis and time on
// the bottom one. A column shows the highest of its samples, and stays empty if they are missing. A
// positive limit is drawn as a horizontal line.
func plot(a area, w []float32, limit float64, label func(float64) string) {
	const left = 8
	cols, rows := a.w-left-1, a.h-1
	_, hi := bounds(w)
	if cols < 4 || rows < 1 {
		return
	}
	if math.IsNaN(hi) {
		a.put(0, 0, dim, "no samples yet")
		return
	}
	hi = max(hi*1.5, limit*1.1, driftThreshold) // the last keeps noise around 0 from filling the chart
	if rows > 1 {
		a.right(left-2, rows-1, dim, "0")
	}
	a.right(left-2, 0, dim, label(hi))
	for y := range rows {
		a.put(left-1, y, faint, "│")
	}
	eighths := func(v float64) int { return max(1, int(math.Round(v/hi*float64(8*rows)))) }
	if limit > 0 {
		y := rows - 1 - (eighths(limit)-1)/8
		a.fill(left, y, cols, dim, '─')
		a.put(left, y, dim, "threshold ")
		a.put(0, y, dim, fmt.Sprintf("%*s", left-2, label(limit)))
	}
	for x := range cols {
		from := x * len(w) / cols
		_, v := bounds(w[from:max(from+1, (x+1)*len(w)/cols)])
		if math.IsNaN(v) {
			continue
		}
		st := good
		if limit > 0 && v > limit {
			st = warn
		}
		for y, n := rows-1, eighths(v); n > 0; y, n = y-1, n-8 {
			a.put(left+x, y, st, string(blocks[min(n, 8)]))
		}
	}
	a.put(left-1, rows, faint, "└"+strings.Repeat("─", cols))
	a.put(left, rows, dim, "-"+span(time.Duration(len(w))*step)+" ")
	a.right(left+cols, rows, dim, " now")
}
