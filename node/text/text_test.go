package text

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

// Plain and NewReader give the same UTF-8 text with \n line endings for each encoding, even if the input arrives one
// byte at a time.
func TestPlain(t *testing.T) {
	const want = "añ,1\n\nb,2\n"
	for name, given := range map[string]string{
		"plain":                 want,
		"byte order mark":       "\ufeff" + want,
		"Windows":               "\ufeffañ,1\r\n\r\nb,2\r\n",
		"old Mac":               "añ,1\r\rb,2\r",
		"UTF-16, little-endian": "\xff\xfea\x00\xf1\x00,\x001\x00\r\x00\n\x00\r\x00\n\x00b\x00,\x002\x00\r\x00\n\x00",
		"UTF-16":                "\xfe\xff\x00a\x00\xf1\x00,\x001\x00\n\x00\n\x00b\x00,\x002\x00\n",
	} {
		if got := string(Plain([]byte(given))); got != want {
			t.Errorf("%s: Plain returned %q, want %q", name, got, want)
		}
		for _, r := range []io.Reader{strings.NewReader(given), iotest.OneByteReader(strings.NewReader(given))} {
			if got, err := io.ReadAll(NewReader(r)); err != nil || string(got) != want {
				t.Errorf("%s: NewReader gave %q, %v; want %q", name, got, err, want)
			}
		}
	}
	// A long text crosses the boundaries of the transformer's buffers.
	long := strings.Repeat("0.25,\r\n", 10_000)
	if got := string(Plain([]byte(long))); got != strings.ReplaceAll(long, "\r", "") {
		t.Error("Plain did more to a long text than remove its carriage returns")
	}
}

// A word stays bare if it can, gets double quotes if both Windows shells accept them, and otherwise gets PowerShell's
// single quotes.
func TestWindowsWord(t *testing.T) {
	for word, want := range map[string]string{
		`C:\Users\ann\.g2g`:   `C:\Users\ann\.g2g`,
		`C:\Users\Ann O'Neil`: `"C:\Users\Ann O'Neil"`,
		"@token,a":            `"@token,a"`,
		"":                    `""`,
		`C:\$data\it's`:       `'C:\$data\it''s'`,
		`C:\my data\`:         `'C:\my data\'`,
	} {
		if got := windowsWord(word); got != want {
			t.Errorf("%s is quoted as %s, want %s", word, got, want)
		}
	}
}

func TestCheckPortableAcceptsOnlyUnicode15(t *testing.T) {
	for s, want := range map[string]bool{
		"":                  true,
		"volé à 東京":         true,
		"shaken \U0001FAE8": true,  // new in Unicode 15
		"tired \U0001FAE9":  false, // new in Unicode 16
		"\u20C1":            false, // new in Unicode 17
	} {
		if err := CheckPortable(s); (err == nil) != want {
			t.Errorf("CheckPortable(%q) = %v, want acceptance: %t", s, err, want)
		}
	}
}
