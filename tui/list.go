package tui

import (
	"fmt"
	"slices"
	"strings"
)

// A listRow is a row of the services or tokens view.
type listRow struct {
	id    string
	roles []string // for the filter
	cells []word
}

// search returns the rows whose text matches a filter.
func search(rows []listRow, filter string) []listRow {
	return slices.DeleteFunc(rows, func(r listRow) bool {
		var text strings.Builder
		for _, c := range r.cells {
			text.WriteString(c.text + " ")
		}
		text.WriteString(strings.Join(r.roles, " "))
		return !textMatches(text.String(), r.roles, filter)
	})
}

// addRolesColumn inserts a cell with the row's roles before the last cell of each row, and returns the new header.
func addRolesColumn(header []string, rows []listRow) []string {
	at := len(header) - 1
	for i, r := range rows {
		rows[i].cells = slices.Insert(r.cells, at, word{r.cells[0].style, roleCell(r.roles).text})
	}
	return slices.Insert(slices.Clone(header), at, "ROLES")
}

// rowIndex returns the index of the row with the given ID, or 0.
func rowIndex(rows []listRow, id string) int {
	return max(0, slices.IndexFunc(rows, func(r listRow) bool { return r.id == id }))
}

// moveRow returns the ID of the row that is by rows away from the given one, or "" if there are no rows.
func moveRow(rows []listRow, id string, by int) string {
	if len(rows) == 0 {
		return ""
	}
	return rows[max(0, min(rowIndex(rows, id)+by, len(rows)-1))].id
}

// noCursor is the cursor of a list in which nothing can be selected.
const noCursor = -1

// drawList draws a table with a header, scrolled so that the cursor is visible.
func drawList(a area, header []string, rows []listRow, cursor int) {
	widths := listWidths(header, rows, a.w-margin)
	drawLine := func(y int, cell func(column int) word) {
		x := margin
		for i, w := range widths {
			c := cell(i)
			a.put(x, y, c.style, fit(c.text, w))
			x += w + listGap
		}
	}
	drawLine(0, func(i int) word { return word{dim, header[i]} })

	visible := max(0, a.h-1)
	// A list without a cursor cannot scroll, so its last line counts the rows that do not fit.
	if cursor == noCursor && len(rows) > visible && visible > 0 {
		visible--
		a.put(margin, visible+1, dim, fmt.Sprintf("and %d more", len(rows)-visible))
	}

	top := scroll(0, cursor, visible, len(rows))
	for y, r := range rows[top:min(top+visible, len(rows))] {
		drawLine(y+1, func(i int) word {
			if top+y == cursor && i == 0 {
				return word{r.cells[0].style | reverse | bold, r.cells[0].text}
			}
			return r.cells[i]
		})
		if top+y == cursor {
			a.put(0, y+1, bold, "▸")
		}
	}
}

const listGap = 2 // spaces between the columns of a list

// listWidths gives each column the width of its widest cell, then narrows the widest until all fit.
func listWidths(header []string, rows []listRow, avail int) []int {
	widths := make([]int, len(header))
	total := listGap * (len(header) - 1)
	for i, title := range header {
		widths[i] = width(title)
		for _, r := range rows {
			widths[i] = max(widths[i], min(width(r.cells[i].text), avail))
		}
		total += widths[i]
	}
	for ; total > max(avail, listGap*len(header)); total-- {
		widths[slices.Index(widths, slices.Max(widths))]--
	}
	return widths
}

// listPanels draws the panel of a list and returns its inside, with the area left over for details.
func listPanels(a area, s *scene, title string, rows, cursor, maxHeight int) (list, rest area) {
	if s.ui.search != "" {
		title += " [/" + s.ui.search + "]"
	}
	var right []word
	if rows > 0 {
		right = []word{{plain, fmt.Sprintf("%d of %d", cursor+1, rows)}}
	}
	// The panel holds the header and at least one row.
	h := min(max(rows, 1)+1+tableBorder(s.framed()), maxHeight)
	list = withCursorColumn(panel(a.at(0, 0, a.w, h), s.framed(), title, right))
	return list, a.at(0, h, a.w, a.h)
}

// withCursorColumn widens the inside of a panel by the column next to its left border.
func withCursorColumn(in area) area {
	if in.w == 0 {
		return in
	}
	return area{c: in.c, x: in.x - margin, y: in.y, w: in.w + margin, h: in.h}
}
