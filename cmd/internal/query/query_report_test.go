package query

import (
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/api"
)

// Text shows the line endings of Windows like those of Unix. Any other carriage return stays, and is escaped later.
func TestAnswerTextLineEndings(t *testing.T) {
	for answer, want := range map[string]string{
		"hello\n":        "hello",
		"hello\r\n":      "hello",
		"one\r\ntwo\r\n": "one\ntwo",
		"one\rtwo\r":     "one\rtwo\r",
		"hello\r\n\r\n":  "hello\n",
	} {
		if got := answerText(api.AnswerView{Answer: &answer}); got != want {
			t.Errorf("the answer %q is shown as %q, want %q", answer, got, want)
		}
	}

	failed := api.AnswerView{Error: "exit status 1\none\r\ntwo"}
	if got, want := answerText(failed), "error: exit status 1\none\ntwo"; got != want {
		t.Errorf("the failure is shown as %q, want %q", got, want)
	}
}
