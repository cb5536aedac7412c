package cli

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/g2g-net/g2g/node/text"
)

const (
	// TableWidth is the width that a default table fits, unless it is written to a wider terminal.
	TableWidth = 80

	gap       = 2  // between columns
	textWidth = 24 // the width that a list or a sentence must keep for a spare column to be shown
)

// Table aligns cells in columns two spaces apart. On a terminal, it wraps the last column. Elsewhere
// each row is one line, so that grep finds all of it.
func Table(w io.Writer, header []string, rows [][]string) error {
	if header != nil {
		rows = append([][]string{header}, rows...)
	}
	_, err := io.WriteString(w, strings.Join(align(rows, terminalWidth(w)), ""))
	return err
}

// terminalWidth returns the width of w, but at least TableWidth, or 0 if w is not a terminal.
func terminalWidth(w io.Writer) int {
	if file, ok := w.(*os.File); ok {
		if width, _, err := term.GetSize(int(file.Fd())); err == nil {
			return max(width, TableWidth)
		}
	}
	return 0
}

// align returns the text of each row, with its last cell wrapped at width unless that is 0.
func align(rows [][]string, width int) []string {
	var widths []int
	for _, row := range rows {
		for i, cell := range row {
			if i == len(widths) {
				widths = append(widths, 0)
			}
			widths[i] = max(widths[i], cellWidth(cell))
		}
	}
	return Map(rows, func(row []string) string {
		var start strings.Builder
		last := len(row) - 1
		for i, cell := range row[:last] {
			start.WriteString(Cell(cell) + strings.Repeat(" ", widths[i]-cellWidth(cell)+gap))
		}
		return wrap(start.String(), Cell(row[last]), width)
	})
}

// wrap returns prefix and body as lines of the given width, with continuation lines indented to where body starts. It
// breaks lines only at spaces, and not at all if too little width is left or the body has a command to copy.
func wrap(prefix, body string, width int) string {
	indent := utf8.RuneCountInString(prefix)
	available := width - indent
	if available < textWidth/2 || strings.Contains(body, "g2g ") {
		return prefix + body + "\n"
	}
	return prefix + strings.Join(text.Wrap(body, available), "\n"+strings.Repeat(" ", indent)) + "\n"
}

// Cell returns the text of a table cell. It is never empty, so that scripts can split the columns.
func Cell(cell string) string { return Printable(cmp.Or(cell, "-")) }

func cellWidth(cell string) int { return utf8.RuneCountInString(Cell(cell)) }

// shorten drops items from the end of a comma-separated list until it fits limit, and counts them
// as ",+N". It never cuts an item, and always keeps the first.
func shorten(list string, limit int) string {
	if cellWidth(list) <= limit {
		return list
	}
	items := strings.Split(list, ",")
	firstItems := func(n int) string { return fmt.Sprintf("%s,+%d", List(items[:n]), len(items)-n) }
	n := 1
	for n+1 < len(items) && cellWidth(firstItems(n+1)) <= limit {
		n++
	}
	// Keep the whole list if it has only one item, or if the count would save no space.
	if n == len(items) || len(firstItems(n)) >= len(list) {
		return list
	}
	return firstItems(n)
}
