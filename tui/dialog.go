package tui

import (
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/charmbracelet/bubbles/key"
	tea "github.com/charmbracelet/bubbletea"
)

// A phase is the step that a dialog has reached.
type phase int

const (
	loading    phase = iota // waiting for a preview or an explanation
	confirming              // a prompt has the keyboard
	applying
	finished
)

// A dialog covers the body of the screen with a preview or a result, and takes all keys.
type dialog struct {
	title   string
	command string // the equivalent g2g command
	text    string
	failure string
	secret  string // text that y copies to the clipboard
	phase   phase
	top     int // first visible line
}

// finish replaces the dialog's text with a result, and adds the error if there is one.
func (d *dialog) finish(text string, err error) {
	d.phase = finished
	d.text = text
	d.top = 0
	if err != nil {
		d.failure = "error: " + errorText(err)
	}
}

// lines returns the contents of the dialog, wrapped to width w. A failure comes first.
func (d *dialog) lines(w int) (lines []word) {
	add := func(s style, text string) {
		if text == "" {
			return
		}
		if len(lines) > 0 {
			lines = append(lines, word{})
		}

		for line := range strings.Lines(text) {
			st := s
			if strings.HasPrefix(line, "warning: ") {
				st = warn
			}
			for _, part := range wrapRow(strings.TrimSuffix(line, "\n"), w) {
				lines = append(lines, word{st, part})
			}
		}
	}

	add(bold|bad, d.failure)
	add(plain, d.text)
	add(bold, d.secret)
	if d.command != "" {
		add(dim, "Equivalent command: "+d.command)
	}
	return lines
}

// view returns the lines of the dialog in a body of the given size, and the last valid value of top.
func (d *dialog) view(body area) (lines []word, lastTop int) {
	lines = d.lines(body.w - 1)
	return lines, max(0, len(lines)-(body.h-1))
}

// drawDialog draws a dialog. It has no side borders, so that its text can be selected with the mouse.
func drawDialog(a area, d *dialog) {
	a.clear()
	lines, lastTop := d.view(a)
	top := min(d.top, lastTop)
	var right []word
	if lastTop > 0 {
		right = []word{{bold | warn, fmt.Sprintf("↑↓ lines %d-%d of %d", top+1, top+a.h-1, len(lines))}}
	}
	in := panel(a, false, fit(d.title, a.w-wordsWidth(right)-10), right)
	for y, line := range lines[top:] {
		in.put(0, y, line.style, line.text)
	}
}

func (d *dialog) drawFooter(a area) {
	text := "esc closes"
	switch {
	case d.phase == loading:
		text = "waiting for the node …  esc cancels"
	case d.phase == applying:
		text = "applying the change …"
	case d.secret != "":
		text = "y copies to the clipboard, esc closes"
	}
	a.put(1, 0, bold, text)
}

// pressDialog handles a key while a dialog is open. Keys typed before a preview arrives are dropped,
// so that they cannot confirm it.
func (m *model) pressDialog(k tea.KeyMsg) tea.Cmd {
	d, body := m.ui.dialog, m.body()
	scrollBy := map[tea.KeyType]int{tea.KeyUp: -1, tea.KeyDown: 1, tea.KeyPgUp: 2 - body.h, tea.KeyPgDown: body.h - 2}
	switch {
	case k.Type == tea.KeyCtrlC:
		return tea.Quit
	case scrollBy[k.Type] != 0:
		_, lastTop := d.view(body)
		d.top = max(0, min(d.top+scrollBy[k.Type], lastTop))
	case k.Type != tea.KeyEsc && (m.w < minWidth || m.h < minHeight): // the preview is not visible
	case m.ui.prompt != nil:
		return m.ui.prompt.press(m, k)
	case d.phase == loading && k.Type == tea.KeyEsc:
		m.cancelDialog()
	case d.phase != finished: // drop the key while the dialog waits for the node
	case d.secret != "" && key.Matches(k, m.ui.keys.Copy):
		d.text = "Copied, if this terminal supports it."
		return m.copyText(d.secret)
	case k.Type == tea.KeyEsc, k.Type == tea.KeyEnter, key.Matches(k, m.ui.keys.Quit):
		m.ui.dialog = nil
	}
	return nil
}

// copyText puts text into the clipboard with OSC 52, which some terminals ignore.
func (m *model) copyText(text string) tea.Cmd {
	out := m.opt.Out
	return func() tea.Msg {
		_, _ = fmt.Fprintf(out, "\x1b]52;c;%s\a", base64.StdEncoding.EncodeToString([]byte(text)))
		return nil
	}
}
