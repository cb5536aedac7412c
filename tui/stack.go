package tui

// A stackedTable is one of several tables that share an area.
type stackedTable struct {
	height    int // of the header and all rows
	minHeight int // that it gets before any other table gets more
	draw      func(area)
}

// minStackHeight returns the height in which each table gets its minimum.
func minStackHeight(tables []stackedTable) (h int) {
	for _, t := range tables {
		h += min(t.height, t.minHeight)
	}
	return h
}

// drawStack draws tables below each other. They get their minimum heights in order, and then share the other lines
// equally. Blank lines separate them if all their rows fit.
func drawStack(a area, tables []stackedTable) {
	heights := make([]int, len(tables))
	free := a.h
	for i, t := range tables {
		heights[i] = min(t.height, t.minHeight, free)
		free -= heights[i]
	}
	for range a.h {
		for i, t := range tables {
			if free > 0 && heights[i] < t.height {
				heights[i]++
				free--
			}
		}
	}
	between := 0
	if free >= len(tables)-1 {
		between = 1
	}
	y := 0
	for i, t := range tables {
		t.draw(a.at(0, y, a.w, heights[i]))
		y += heights[i] + between
	}
}
