package cli

import (
	"runtime"
	"testing"
)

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
