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

// The error for a table has the line of the invalid key, and does not recite the rules for all keys.
func TestTableErrorsNameTheLineOfTheKey(t *testing.T) {
	const route = "[[route]]\nservice = 'db'\nprotocol = 'tcp'\nbackend = '127.0.0.1:1'\nallow = ['*']\nhold = '5m'\n"
	const forward = "[[forward]]\nservice = 'a.B'\nlisten = '127.0.0.1:1'\npick = 'near'\n"
	const handler = "[[on]]\nevent = ['dead']\nrun = ['//a']\ntimeout = '5s'\n" // this path is absolute on Windows too

	for _, c := range []struct {
		table, old, new string
		line            int
		want            string // the end of the error
	}{
		{route, "'127", "'tcp://127", 4, `an address has no scheme, so remove "tcp://"`},
		{route, "'db'", "'g2g'", 2, "are reserved"},
		{route, "'tcp'", "'tpc'", 3, "expected grpc, grpc-app, tcp or http-proxy"},
		{route, "'*'", "'role:'", 5, ""},
		{route, "'5m'", "'5s'", 6, "not 5s"},
		{route, "'5m'", "'long'", 6, `not "long"`},
		{route, "hold = '5m'\n", route, 6, "the service already has a route"},
		{route, "'tcp'", "'http-proxy'", 3, "the routes that it reaches use tcp"},
		{route, "allow = ['*']", "", 3, "for every member"},
		{route, "hold = '5m'", "balance = 'call'", 6, "whole connections"},
		{forward, "pick = 'near'", "sources = ['x']", 4, "are not allowed"},
		{forward, "pick = 'near'", "socket_mode = '0660'", 4, "such as 0660"},
		{handler, "timeout = '5s'", "from = ['x']", 4, "accepts names"},
		{handler, "timeout = '5s'", "allow = ['x']", 4, "accepts names"},
		{forward, ":1'", "'", 3, "not in host:port format"},
		{forward, "'near'", "'far'", 4, `not "far"`},
		{handler, "'dead'", "'died'", 2, "describes the valid ones"},
		{handler, "run = [", "run = ['x', ", 3, "run must start with an absolute path"},
		{handler, "'5s'", "'5h'", 4, "timeout must be between 1s and 1h"},
	} {
		got := loadError(strings.Replace(c.table, c.old, c.new, 1))
		if !strings.HasPrefix(got, fmt.Sprintf("f:%d:", c.line)) || !strings.HasSuffix(got, c.want) {
			t.Errorf("with %s: got %s, want line %d and the ending %q", c.new, got, c.line, c.want)
		}
	}
}
