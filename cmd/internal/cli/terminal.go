package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/muesli/termenv"
	"golang.org/x/term"
)

// Terminal writes g2g's output. Only data goes to Out; errors, hints, notes and progress go to Err.
type Terminal struct {
	In       io.Reader
	Out, Err io.Writer
	Quiet    bool         // no notes and no progress
	Live     bool         // Err is a terminal, so lines can be rewritten
	Screen   bool         // Out is a terminal
	color    bool         // Err may use color
	Async    *AsyncWriter // wraps Err in a long-running process; otherwise nil
	Log      *NodeLog     // of the node that g2g serve runs; otherwise nil
}

// jsonLogger returns the logger if messages must be JSON lines, and otherwise nil.
func (t *Terminal) jsonLogger() *slog.Logger {
	if t.Log == nil || !t.Log.json.Load() {
		return nil
	}
	return t.Log.Logger
}

func newTerminal(in io.Reader, out, err io.Writer, getenv func(string) string) *Terminal {
	dumb := getenv("TERM") == "dumb"
	t := &Terminal{In: in, Out: out, Err: err, Screen: !dumb && enableEscapes(out), Live: !dumb && enableEscapes(err)}
	t.color = t.Live && getenv("NO_COLOR") == ""
	return t
}

// enableEscapes reports whether w is a terminal that interprets escape sequences. The classic Windows console does so
// only on request, so enableEscapes makes that request. It does not restore the mode, because shells set their own.
func enableEscapes(w io.Writer) bool {
	if !IsTerminal(w) {
		return false
	}
	_, err := termenv.EnableVirtualTerminalProcessing(termenv.NewOutput(w))
	return err == nil
}

// IsTerminal reports whether a reader or writer is a terminal.
func IsTerminal(stream any) bool {
	file, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}

// Failed prints an error with its hint and usage line. With asJSON, it also prints an ErrorView.
func (t *Terminal) Failed(f Failure, usage string, asJSON bool) {
	message := f.Error()
	if log := t.jsonLogger(); log != nil {
		log.Error(message, "hint", f.Hint, "code", f.Code)
		return
	}
	line := "g2g: " + t.paint(red, "error:") + " " + sanitize(message)
	if f.Hint != "" {
		line += "\ng2g: " + t.paint(bold, "hint:") + " " + sanitize(f.Hint)
	}
	if f.Usage && usage != "" {
		line += "\nusage: " + usage
	}
	t.printLine(line)
	if asJSON {
		encoded, _ := json.Marshal(ErrorView{Error: message, Hint: f.Hint, Code: f.Code}) // it has only strings and a number
		t.printLine(string(encoded))
	}
}

// printLine writes a message and a line break to Err. It adds carriage returns if the terminal is raw, which another
// program can make it at any time. For example, ssh does so after it has started its ProxyCommand.
func (t *Terminal) printLine(message string) {
	message += "\n"
	if file, ok := t.Err.(*os.File); ok && needsCarriageReturn(file) {
		message = strings.ReplaceAll(message, "\n", "\r\n")
	}
	fmt.Fprint(t.Err, message)
}

// ErrorView is the JSON form of an error.
type ErrorView struct {
	Error string `json:"error"`
	Hint  string `json:"hint"`
	Code  int    `json:"code"`
}

// Note reports what has changed or what to do next.
func (t *Terminal) Note(format string, args ...any) {
	if log := t.jsonLogger(); log != nil {
		log.Info(fmt.Sprintf(format, args...))
	} else if !t.Quiet {
		t.printLine("g2g: " + sanitize(fmt.Sprintf(format, args...)))
	}
}

// Hint prints advice that does not belong to an error.
func (t *Terminal) Hint(format string, args ...any) { t.printLabeled("hint:", format, args...) }

// Warn reports a limitation of a result. Unlike a note, it is also written with --quiet.
func (t *Terminal) Warn(format string, args ...any) { t.printLabeled("warning:", format, args...) }

// printLabeled prints a message after a bold label, or logs it as a warning if messages must be JSON lines.
func (t *Terminal) printLabeled(label, format string, args ...any) {
	if log := t.jsonLogger(); log != nil {
		log.Warn(fmt.Sprintf(format, args...))
		return
	}
	t.printLine("g2g: " + t.paint(bold, label) + " " + sanitize(fmt.Sprintf(format, args...)))
}

const (
	red  = "31"
	bold = "1"
	// clearLine goes to the start of the line and empties it.
	clearLine = "\r\x1b[2K"
	// ClearScreen empties the screen.
	ClearScreen = "\x1b[H\x1b[2J"
)

// paint wraps text in the escape sequences for a color, if color is enabled.
func (t *Terminal) paint(color, text string) string {
	if !t.color {
		return text
	}
	return "\x1b[" + color + "m" + text + "\x1b[0m"
}

// sanitize escapes control characters, because the text can come from other nodes. It keeps line
// breaks, and indents the lines after the first.
func sanitize(text string) string {
	return strings.Join(Map(strings.Split(text, "\n"), Printable), "\n  ")
}

// Printable escapes the characters that are not printable, including line breaks.
func Printable(text string) string {
	if strings.IndexFunc(text, unprintable) < 0 {
		return text
	}
	var b strings.Builder
	for _, r := range text {
		if unprintable(r) {
			b.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
			continue
		}
		b.WriteRune(r)
	}
	return b.String()
}

func unprintable(r rune) bool { return r == utf8.RuneError || !unicode.IsPrint(r) }
