package config

import (
	"fmt"
	"strings"
	"testing"
)

// loadError returns the errors in a file named f.
func loadError(text string) string {
	layer, errs := parse([]byte(text), "f")
	_, err := applyLayers(errs, layer)
	return fmt.Sprint(err)
}

func TestSyntaxErrorsNameTheCause(t *testing.T) {
	for text, want := range map[string]string{
		"[log]\nlevel = warn":                     `f:2:9: log.level: the value needs quotes, as in level = "warn"`,
		"gossip.interval = 10s # slow":            `gossip.interval: the value needs quotes, as in gossip.interval = "10s"`,
		"name = node-1":                           `name: the value needs quotes, as in name = "node-1"`,
		"[[route]]\nbackend = 127.0.0.1:80":       `route.backend: the value needs quotes, as in backend = "127.0.0.1:80"`,
		"gossip.listen = [::1]:1":                 `the value needs quotes, as in gossip.listen = "[::1]:1"`,
		"outbound.proxy = u:secret@h:1":           `the value needs quotes, as in outbound.proxy = "..."`,
		"G2G_TOKEN=g2gs1_secret":                  `the value needs quotes, as in G2G_TOKEN = "..."`,
		"tags = [zone=eu]":                        `tags: the items need quotes, as in tags = ["...", "..."]`,
		"[[route]]\nallow = role:web":             `route.allow: the items need quotes, as in allow = ["...", "..."]`,
		"stale.strict = yes":                      `stale.strict: invalid value "yes"; expected true or false, without quotes`,
		"[[route]]\ndrain = True":                 `route.drain: invalid value "True"; expected true or false, without quotes`,
		"view.size = 1k":                          `view.size: invalid value "1k"; expected a number, without quotes`,
		"view.size = 1\nview.size = 2":            "already",
		"name = “a”":                              `replace typographic quotes with straight ones (")`,
		"\u200bname = 'a'":                        "U+200B; delete this invisible character",
		"name =\u00a0'a'":                         "replace it with an ordinary space",
		"tags = ['city=Z\xfcrich']":               "(not UTF-8); save the file as UTF-8",
		"[[on]]\nrun = [\"C:\\Users\\x.bat\"]":    "a backslash between double quotes starts an escape sequence; use single quotes",
		"name: a":                                 "f:1:5: the file must be TOML, not YAML; write key = value instead of key: value",
		`{"name": "a"}`:                           "f:1:1: the file must be TOML, not JSON",
		"{\\rtf1\\ansi\nname = 'a'}":              "f:1:1: the file is rich text (RTF); save it as plain text",
		"```toml\nname = 'a'\n```":                "f:1:1: this line is a Markdown code fence; delete it",
		"name = 'a'\n; note":                      "f:2:1: a comment must start with #",
		"name = '${HOSTNAME}'":                    "contains invalid characters (g2g does not expand variables)",
		"gossip.listen = 7401":                    `found an integer; expected a string such as "127.0.0.1:7401"`,
		"[[route]]\nbackend = 5432":               `f:2:1: route.backend: found an integer; expected a string such as "127.0.0.1:9000"`,
		"seeds = ['https://mesh.example:7401']":   `an address has no scheme, so remove "https://"`,
		"seeds = [\n  mesh.example:7401,\n]\n# a": "f:2:3: the items of a list need quotes",
	} {
		if got := loadError(text + "\n"); !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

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

// If a setting with a dotted name is pasted where TOML does not allow it, the error says where it belongs.
func TestPastedSettingIsExplained(t *testing.T) {
	generated := longFile(t)
	for file, want := range map[string]string{
		"log.level = 'debug'\n" + generated: "f:1:1: log.level cannot be set here; write it as level = ... under [log] on line",
		generated + "log.level = 'debug'\n": "or delete this line and run g2g config set log.level VALUE",
		"[log]\n[[on]]\n dead.keep = '1h'":  "f:3:2: dead.keep cannot be set here; move it above the first table, which starts on line 1",
	} {
		if _, err := Parse([]byte(file), "f"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
