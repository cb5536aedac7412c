package cli

import (
	"runtime"
	"testing"
	"time"
)

func TestSpan(t *testing.T) {
	for d, want := range map[time.Duration]string{
		0:                               "0ms",
		999 * time.Millisecond:          "999ms",
		1500 * time.Millisecond:         "1.5s",
		9999 * time.Millisecond:         "9.9s",
		59 * time.Second:                "59s",
		61 * time.Second:                "1m01s",
		23*time.Hour + 59*time.Minute:   "23h59m",
		50 * time.Hour:                  "2d02h",
		-1500 * time.Millisecond:        "-1.5s",
		47*time.Hour + 59*time.Minute:   "47h59m",
		59*time.Minute + 59*time.Second: "59m59s",
	} {
		if got := Span(d); got != want {
			t.Errorf("Span(%d) = %q, want %q", d, got, want)
		}
	}
}

func TestPrintableEscapesControlCharacters(t *testing.T) {
	for text, want := range map[string]string{
		"node-b":       "node-b",
		"a\x1b[2Jb":    `a\x1b[2Jb`,
		"a\rb\nc":      `a\rb\nc`,
		"\u009b31m":    `\u009b31m`,
		"\u202eabc":    `\u202eabc`,
		"bad\xffutf":   `bad\ufffdutf`,
		"größe '1' \\": "größe '1' \\",
	} {
		if got := Printable(text); got != want {
			t.Errorf("Printable(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestShellWord(t *testing.T) {
	cases := map[string]string{"/tmp/a-b_c": "/tmp/a-b_c", "": "''", "a b": "'a b'", "it's": `'it'\''s'`, "$x": "'$x'"}
	if runtime.GOOS == "windows" {
		cases = map[string]string{`C:\a-b_c`: `C:\a-b_c`, "": `""`, "a b": `"a b"`, "it's": `"it's"`, "$x": "'$x'"}
	}
	for word, want := range cases {
		if got := ShellWord(word); got != want {
			t.Errorf("ShellWord(%q) = %s, want %s", word, got, want)
		}
	}
}
