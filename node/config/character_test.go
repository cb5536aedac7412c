package config

import (
	"fmt"
	"strings"
	"testing"
)

// A syntax error at a non-ASCII character names that character's code point and no other. For invalid UTF-8, it names
// the byte.
func TestSyntaxErrorsNameTheCharacter(t *testing.T) {
	names := map[string]string{"\xa0": "0xA0"}
	for _, r := range "\u0085\u00a0\u00c2é\u0430\u200b\u201c\u3000\ufeff\ufffd😀" {
		names[string(r)] = fmt.Sprintf("%U", r)
	}
	// @ marks the place of the character.
	for _, line := range []string{
		`@name = "a"`, `name@= "a"`, `na@me = "a"`, `name =@"a"`, `name = "a"@`, `name = "\@"`, `name = """\@"""`, `[log]@`, `[@log]`, `[log@]`,
		`[[on]@]`, `tags = [@"a=b"]`, `tags = ["a=b"@]`, `view.size = 1@`, `view.size = -@1`, `log = {@level = "info"}`, `log = {level = "info"@}`,
	} {
		for character, name := range names {
			text := "# é\r\n" + strings.Replace(line, "@", character, 1) + "\r\n"
			_, err := Parse([]byte(text), "f")
			if err == nil || !strings.Contains(err.Error(), name) || strings.Count(err.Error(), "U+") > strings.Count(name, "U+") {
				t.Errorf("%q: got %v, want only %s", text, err, name)
			}
		}
	}
}
