package tui

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/g2g-net/g2g/proto/health"
)

// blocks are the cells of a chart, by how many eighths of them are filled.
var blocks = []rune(" ▁▂▃▄▅▆▇█")

// plot draws samples as a filled chart that starts at 0, with values on the left axis and time on
// the bottom one. A column shows the highest of its samples, and stays empty if they are missing. A
// positive limit is drawn as a horizontal line.
func plot(a area, samples []float32, limit float64, format func(float64) string) {
	const axisWidth, minTop = 8, 0.05
	cols, rows := a.w-axisWidth-1, a.h-1
	_, top := bounds(samples)
	if cols < 4 || rows < 1 {
		return
	}
	if math.IsNaN(top) {
		a.put(0, 0, dim, "no samples yet")
		return
	}

	// Leave space above the samples and the limit. The minimum keeps noise around 0 from filling the chart.
	top = max(top*1.5, limit*1.1, minTop)

	if rows > 1 {
		a.right(axisWidth-2, rows-1, dim, "0")
	}
	a.right(axisWidth-2, 0, dim, format(top))
	for y := range rows {
		a.put(axisWidth-1, y, faint, "│")
	}

	// eighths returns the height of a value in eighths of a cell.
	eighths := func(v float64) int { return max(1, int(math.Round(v/top*float64(8*rows)))) }
	if limit > 0 {
		y := rows - 1 - (eighths(limit)-1)/8
		a.fill(axisWidth, y, cols, dim, '─')
		a.put(axisWidth, y, dim, "threshold ")
		a.put(0, y, dim, fmt.Sprintf("%*s", axisWidth-2, format(limit)))
	}

	for x := range cols {
		from := x * len(samples) / cols
		_, highest := bounds(samples[from:max(from+1, (x+1)*len(samples)/cols)])
		if math.IsNaN(highest) {
			continue
		}

		st := good
		if limit > 0 && highest > limit {
			st = warn
		}
		for y, remaining := rows-1, eighths(highest); remaining > 0; y, remaining = y-1, remaining-8 {
			a.put(axisWidth+x, y, st, string(blocks[min(remaining, 8)]))
		}
	}

	a.put(axisWidth-1, rows, faint, "└"+strings.Repeat("─", cols))
	a.put(axisWidth, rows, dim, "-"+health.ShortSpan(time.Duration(len(samples))*step)+" ")
	a.right(axisWidth+cols, rows, dim, " now")
}
