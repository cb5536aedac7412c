package cli

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/g2g-net/g2g/node/text"
)

// Listing describes how rows of one type are printed. With -o wide, a table has all columns in
// full. The default table fits TableWidth as far as the options of its columns allow.
type Listing[T any] struct {
	Columns  []Column[T]
	Notes    []Column[T]    // in the default table, lines below each row that has a value for them
	Name     func(T) string // for -o name
	NoHeader bool
}

// Column is one column of a Listing.
type Column[T any] struct {
	Title    string
	Cell     func(T) string
	Optional bool // left out if no row has a value

	// The remaining fields apply to the default table.
	Brief func(T) string // replaces Cell
	Wide  bool           // never shown
	Spare int            // if positive, shown only if it has a value and fits; 1 has the highest priority
	Need  func([]T) bool // reports whether these rows need it, despite Wide and Spare
	List  bool           // a comma-separated list, which may be shortened
	Text  bool           // a sentence in the last column, which a terminal wraps
}

// Write prints rows in format f: a table, a JSON array, or one object or name per line.
func (l Listing[T]) Write(w io.Writer, f string, rows []T) error {
	switch f {
	case AsJSON:
		return WriteJSON(w, NonNil(rows))
	case AsLines:
		return WriteLines(w, rows)
	case AsName:
		return Table(w, nil, Map(rows, func(row T) []string { return []string{l.Name(row)} }))
	}
	_, err := io.WriteString(w, l.table(rows, f == AsWide, terminalWidth(w)))
	return err
}

// A filled is a column with its title and cells.
type filled[T any] struct {
	Column[T]
	cells []string // the title comes first
}

// table formats rows for a terminal of the given width, or for a file if that is 0. With wide, it shows the columns in
// full.
func (l Listing[T]) table(rows []T, wide bool, termWidth int) string {
	var columns []filled[T]
	for _, c := range l.Columns {
		if c.Brief != nil && !wide {
			c.Cell = c.Brief
		}
		if c.Need != nil && c.Need(rows) {
			c.Wide, c.Spare = false, 0
		}

		cells := Map(rows, c.Cell)
		spare := !wide && c.Spare > 0 && len(rows) > 0
		unused := cmp.Or(cells...) == "" && (c.Optional || spare)
		if !unused && (wide || !c.Wide) {
			columns = append(columns, filled[T]{c, append([]string{c.Title}, cells...)})
		}
	}

	if !wide {
		columns = fit(columns, max(termWidth, TableWidth))
	}

	grid := make([][]string, 1+len(rows))
	skippedLines := 0
	for i := range grid {
		grid[i] = Map(columns, func(c filled[T]) string { return c.cells[i] })
	}
	if l.NoHeader {
		grid = grid[1:]
		skippedLines = 1
	}

	var b strings.Builder
	for i, line := range align(grid, termWidth) {
		b.WriteString(line)
		// Line 0 of the full grid is the header, which has no notes.
		if row := skippedLines + i - 1; row >= 0 && !wide {
			b.WriteString(l.notes(rows[row], termWidth))
		}
	}
	return b.String()
}

// notes returns the lines that the default table shows below a row.
func (l Listing[T]) notes(row T, termWidth int) (lines string) {
	for _, note := range l.Notes {
		if text := note.Cell(row); text != "" {
			lines += wrap("  "+note.Title+": ", Printable(text), termWidth)
		}
	}
	return lines
}

// fit chooses the spare columns that fit, and then shortens the lists until the table is no wider than width or they
// cannot get shorter.
func fit[T any](all []filled[T], width int) []filled[T] {
	shown := map[string]bool{}
	fullWidths := Map(all, func(c filled[T]) int { return slices.Max(Map(c.cells, cellWidth)) })

	// layout returns the shown columns with their lists shortened to listWidth, and the width of the resulting table.
	layout := func(listWidth int) (chosen []filled[T], total int) {
		for i, c := range all {
			if c.Spare > 0 && !shown[c.Title] {
				continue
			}

			columnWidth := fullWidths[i]
			if c.List && columnWidth > listWidth {
				c.cells = Map(c.cells, func(list string) string { return shorten(list, listWidth) })
				columnWidth = slices.Max(Map(c.cells, cellWidth))
			}
			if c.Text {
				columnWidth = min(columnWidth, textWidth)
			}
			chosen, total = append(chosen, c), total+columnWidth
		}
		return chosen, total + gap*(len(chosen)-1)
	}

	// Try each column in order of priority. A spare one stays only if the table still fits.
	for _, c := range slices.SortedStableFunc(slices.Values(all), func(a, b filled[T]) int { return a.Spare - b.Spare }) {
		shown[c.Title] = true
		_, total := layout(textWidth)
		shown[c.Title] = total <= width
	}

	for listWidth := width; ; listWidth-- {
		if chosen, total := layout(listWidth); total <= width || listWidth == 0 {
			return chosen
		}
	}
}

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
