package checks

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"html"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/tui"
)

var update = flag.Bool("update", false, "regenerate the generated parts of the manual")

// screenshots lists the dashboard images in the manual, each made from a recording.
var screenshots = []struct {
	file, recording, theme string
	size                   tui.Size
}{
	{"images/top.svg", "late-and-dead", "dark", tui.Size{Width: 120, Height: 36}},
	{"images/top-light.svg", "late-and-dead", "light", tui.Size{Width: 120, Height: 36}},
	{"images/top-phone.svg", "late-and-dead", "dark", tui.Size{Width: 60, Height: 16}},
	{"images/top-phone-light.svg", "late-and-dead", "light", tui.Size{Width: 60, Height: 16}},
	{"images/top-cut.svg", "cut-off", "dark", tui.Size{Width: 60, Height: 16}},
	{"images/top-cut-light.svg", "cut-off", "light", tui.Size{Width: 60, Height: 16}},
}

// The screenshots must match what `g2g top --replay` shows for the recordings in tui/testdata.
func TestScreenshotsAreCurrent(t *testing.T) {
	for _, p := range screenshots {
		got := drawing(screen(t, p.recording, p.theme, p.size), p.size, p.theme)
		if *update {
			if err := os.WriteFile(inManual(p.file), got, 0o644); err != nil {
				t.Fatal(err)
			}
			continue
		}
		if want, err := os.ReadFile(inManual(p.file)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s is out of date (%v): run go test ./docs/checks -run TestScreenshotsAreCurrent -update", p.file, err)
		}
	}
}

// screen renders a recording's last snapshot in color.
func screen(t *testing.T, recording, theme string, size tui.Size) string {
	t.Helper()
	t.Setenv("NO_COLOR", "")
	replay, err := tui.ReadRecording(recording, func() (io.ReadCloser, error) {
		return os.Open(filepath.Join(root, "tui", "testdata", recording+".jsonl"))
	})
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if err := tui.Batch(context.Background(), tui.Options{Replay: replay, Out: &out, Theme: theme, Interval: time.Second, Zone: time.UTC}, size, 1); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// A pixel is one character cell of a screenshot, with its colors.
type pixel struct {
	r        rune
	fg, bg   string
	bold     bool
	reversed bool
}

const cellWidth, cellHeight = 8.4, 17.0

// defaultColors returns a theme's default foreground and background.
func defaultColors(theme string) (fg, bg string) {
	if theme == "light" {
		return "#24292f", "#ffffff"
	}
	return "#d8dee6", "#16181d"
}

// drawing converts colored text to an image. It draws boxes and blocks as shapes, so that they join
// in any font.
func drawing(text string, size tui.Size, theme string) []byte {
	fg, bg := defaultColors(theme)
	var b bytes.Buffer
	w, h := float64(size.Width)*cellWidth+16, float64(size.Height)*cellHeight+16
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="%.0f" height="%.0f" viewBox="0 0 %.0f %.0f">`+"\n", w, h, w, h)
	fmt.Fprintf(&b, `<rect width="100%%" height="100%%" rx="6" fill="%s"/>`+"\n", bg)
	b.WriteString(`<g transform="translate(8,8)" font-family="DejaVu Sans Mono,Menlo,Consolas,monospace" font-size="14">` + "\n")
	for y, line := range strings.Split(strings.TrimRight(text, "\n"), "\n") {
		drawLine(&b, y, pixels(line, fg, bg))
	}
	b.WriteString("</g>\n</svg>\n")
	return b.Bytes()
}

var sgr = regexp.MustCompile("\x1b\\[([0-9;]*)m")

// pixels parses a line of text with its color escape sequences.
func pixels(line, fg, bg string) (row []pixel) {
	style := pixel{fg: fg, bg: bg}
	add := func(text string) {
		for _, r := range text {
			p := style
			p.r = r
			if p.reversed {
				p.fg, p.bg = p.bg, p.fg
			}
			row = append(row, p)
		}
	}
	for line != "" {
		at := sgr.FindStringSubmatchIndex(line)
		if at == nil {
			break
		}
		add(line[:at[0]])
		style = applySGR(style, strings.Split(line[at[2]:at[3]], ";"), fg, bg)
		line = line[at[1]:]
	}
	add(line)
	return row
}

// applySGR returns the style p after the codes of one SGR escape sequence. fg and bg are the default colors.
func applySGR(p pixel, codes []string, fg, bg string) pixel {
	for i := 0; i < len(codes); i++ {
		switch codes[i] {
		case "", "0":
			p = pixel{fg: fg, bg: bg}
		case "1":
			p.bold = true
		case "7":
			p.reversed = true
		case "38": // the foreground color, as 38;2;RED;GREEN;BLUE
			if i+4 < len(codes) {
				p.fg = "#" + hex(codes[i+2]) + hex(codes[i+3]) + hex(codes[i+4])
			}
			i += 4
		}
	}
	return p
}

// hex converts a decimal color component to two hexadecimal digits.
func hex(decimal string) string {
	n, _ := strconv.Atoi(decimal)
	return fmt.Sprintf("%02x", n)
}

// drawLine draws one line of cells: backgrounds, then runs of text in one style, then shapes.
func drawLine(b *bytes.Buffer, y int, row []pixel) {
	top := float64(y) * cellHeight
	for x, p := range row {
		if p.reversed {
			fmt.Fprintf(b, `<rect x="%.1f" y="%.1f" width="%.1f" height="%.1f" fill="%s"/>`+"\n", float64(x)*cellWidth, top, cellWidth+0.4, cellHeight, p.bg)
		}
	}
	for x := 0; x < len(row); {
		if n := straight(row[x:]); n > 1 {
			fmt.Fprintf(b, `<path d="M%.1f %.1fh%.1f" stroke="%s" stroke-width="%d"/>`+"\n", float64(x)*cellWidth, top+cellHeight/2,
				float64(n)*cellWidth, row[x].fg, strokes[row[x].r][2])
			x += n
			continue
		}
		if row[x].r == ' ' || drawShape(b, float64(x)*cellWidth, top, row[x]) {
			x++
			continue
		}
		end := x + 1
		for end < len(row) && row[end].fg == row[x].fg && row[end].bold == row[x].bold && isText(row[end].r) {
			end++
		}
		text := make([]rune, 0, end-x)
		for _, p := range row[x:end] {
			text = append(text, p.r)
		}
		word := strings.TrimRight(string(text), " ")
		weight := ""
		if row[x].bold {
			weight = ` font-weight="bold"`
		}
		// Chromium ignores xml:space on an enclosing group, and would collapse the spaces between columns.
		fmt.Fprintf(b, `<text xml:space="preserve" x="%.1f" y="%.1f" textLength="%.1f" fill="%s"%s>%s</text>`+"\n", float64(x)*cellWidth, top+13,
			float64(len([]rune(word)))*cellWidth, row[x].fg, weight, html.EscapeString(word))
		x = end
	}
}

// straight returns how many cells at the start of row form one horizontal line.
func straight(row []pixel) int {
	n := 0
	for n < len(row) && (row[n].r == '─' || row[n].r == '━') && row[n].r == row[0].r && row[n].fg == row[0].fg {
		n++
	}
	return n
}

// isText reports whether a rune is drawn as text rather than as a shape.
func isText(r rune) bool { return r < 0x2190 || r == '…' }

// strokes gives the arms of each box character from the center of its cell: up, down, left and
// right. 2 is thick.
var strokes = map[rune][4]int{
	'─': {0, 0, 1, 1}, '│': {1, 1, 0, 0}, '━': {0, 0, 2, 2}, '┃': {2, 2, 0, 0}, '╭': {0, 1, 0, 1}, '╮': {0, 1, 1, 0}, '╰': {1, 0, 0, 1}, '╯': {1, 0, 1, 0},
	'├': {1, 1, 0, 1}, '┤': {1, 1, 1, 0}, '└': {1, 0, 0, 1}, '┏': {0, 2, 0, 2}, '┓': {0, 2, 2, 0}, '┗': {2, 0, 0, 2}, '┛': {2, 0, 2, 0}, '╸': {0, 0, 2, 0},
}

// drawShape draws a rune that is not text, such as a box, block or braille character. It reports whether it drew the rune.
func drawShape(b *bytes.Buffer, x, y float64, p pixel) bool {
	if arms, ok := strokes[p.r]; ok {
		mx, my := x+cellWidth/2, y+cellHeight/2
		for i, end := range [4][2]float64{{mx, y}, {mx, y + cellHeight}, {x, my}, {x + cellWidth, my}} {
			if arms[i] > 0 {
				fmt.Fprintf(b, `<path d="M%.1f %.1fL%.1f %.1f" stroke="%s" stroke-width="%d"/>`+"\n", mx, my, end[0], end[1], p.fg, arms[i])
			}
		}
		return true
	}
	switch {
	case p.r >= '▁' && p.r <= '█':
		height := cellHeight * float64(p.r-'▁'+1) / 8
		fmt.Fprintf(b, `<rect x="%.1f" y="%.1f" width="%.1f" height="%.1f" fill="%s"/>`+"\n", x, y+cellHeight-height, cellWidth+0.4, height, p.fg)
	case p.r == '▮':
		fmt.Fprintf(b, `<rect x="%.1f" y="%.1f" width="%.1f" height="%.1f" fill="%s"/>`+"\n", x+1.5, y+3, cellWidth-3, cellHeight-6, p.fg)
	case isText(p.r):
		return false
	default:
		fmt.Fprintf(b, `<text x="%.1f" y="%.1f" text-anchor="middle" fill="%s">%s</text>`+"\n", x+cellWidth/2, y+13, p.fg, string(p.r))
	}
	return true
}
