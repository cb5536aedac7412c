package cli

import (
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/term"

	"github.com/g2g-net/g2g/tui/ptytest"
)

// Every line of a message ends in exactly one carriage return on a terminal, also if ssh has made it raw after the command
// started.
func TestMessagesOnARawTerminal(t *testing.T) {
	for _, raw := range []bool{false, true} {
		pty := ptytest.Open(t, 80, 24)
		a := NewApp(nil, nil, pty.Inner, []string{"NO_COLOR=1"})
		if raw {
			if _, err := term.MakeRaw(int(pty.Inner.Fd())); err != nil {
				t.Fatal(err)
			}
		}

		a.Note("connected")
		a.Warn("slow")
		a.Hint("wait")
		a.Failed(Failure{Why: errors.New("lost\nfor good"), Hint: "retry", Usage: true, Code: ExitFailed}, "g2g connect", true)

		lines := []string{
			"g2g: connected", "g2g: warning: slow", "g2g: hint: wait", "g2g: error: lost", "  for good", "g2g: hint: retry",
			"usage: g2g connect", `{"error":"lost\nfor good","hint":"retry","code":1}`, "",
		}
		pty.Until("^"+regexp.QuoteMeta(strings.Join(lines, "\r\n"))+"$", time.Minute)
	}
}
