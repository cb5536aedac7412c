package config

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode"
)

// Parse accepts TOML's various forms of keys and strings, and records the line of each setting.
func TestParse(t *testing.T) {
	text := `
name = "alpha" # a comment
services = [
  "a:1", # with comments
  'b:2',
]
gossip.interval = "1m30s"
[register]
listen = """:0"""
["stale"]
"strict" = true
`
	want := Default()
	want.Name = "alpha"
	want.Seeds = []string{"a:1", "b:2"}
	want.Gossip.Interval = 90 * time.Second
	want.Register.Listen = ":0"
	want.Stale = Stale{Strict: true}
	layer, err := Parse([]byte(text), "f")
	if err != nil {
		t.Fatal(err)
	}
	if got := layer.Apply(Default()); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
	for path, origin := range map[string]string{
		"name": "file f:2", "services": "file f:3", "gossip.interval": "file f:7",
		"register.listen": "file f:9", "stale.strict": "file f:11",
	} {
		if got := layer.settings[path].origin; got != origin {
			t.Errorf("%s from %q, want %q", path, got, origin)
		}
	}
	if len(layer.settings) != 5 {
		t.Errorf("%d settings, want 5", len(layer.settings))
	}
}

// A table, an inline table, dotted keys and quoted keys all yield the same settings.
func TestParseEquivalentSyntax(t *testing.T) {
	for _, text := range []string{
		"[gossip]\nlisten = \":1\"\nadvertise = []\n",
		"gossip = {listen = \":1\", advertise = []}",
		"gossip.listen = \":1\"\r\ngossip.advertise = []\r\n",
		"\n[ gossip ]\n  'listen' = ':1'\n\"advertise\"=[]",
	} {
		layer, err := Parse([]byte(text), "f")
		if err != nil {
			t.Errorf("%q: %v", text, err)
			continue
		}
		want := Default()
		want.Gossip.Listen = ":1"
		if got := layer.Apply(Default()); !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %+v, want %+v", text, got, want)
		}
	}
}

// Rules can be [[tables]], also interleaved, or inline tables. The origin of a list is the line on which it starts.
func TestParseRoutesAndForwards(t *testing.T) {
	for _, text := range []string{
		"[[route]]\nservice = 'a.B'\nbackend = 'h:1'\n[[forward]]\nlisten = '127.0.0.1:1'\nservice = 'c.D'\npick = 'order'\n[[route]]\nservice = 'a.C'\nbackend = 'h:2'\n[log]\nlevel = 'warn'",
		"route = [{service = 'a.B', backend = 'h:1'}, {backend = 'h:2', service = 'a.C'}]\nforward = [{service = 'c.D', listen = '127.0.0.1:1', pick = 'order'}]\nlog.level = 'warn'",
	} {
		layer, err := Parse([]byte(text), "f")
		if err != nil {
			t.Fatal(err)
		}
		want := Default()
		want.Routes, want.Forwards = []Rule{{Service: "a.B", Address: "h:1"}, {Service: "a.C", Address: "h:2"}}, []Rule{{Service: "c.D", Address: "127.0.0.1:1", Pick: "order"}}
		want.Log.Level = "warn"
		if got := layer.Apply(Default()); !reflect.DeepEqual(got, want) {
			t.Errorf("%s:\ngot  %+v\nwant %+v", text, got, want)
		}
		if got := layer.settings["route"].origin; got != "file f:1" {
			t.Errorf("the origin of route is %s, want file f:1", got)
		}
	}
}

// Parse reports each unknown key and wrong type with its position, and then returns no settings.
func TestParseErrors(t *testing.T) {
	for _, c := range []struct{ name, text, want string }{
		{"unknown", "zzz = 1", `f:1:1: unknown key "zzz"`},
		{"unknown in table", "[gossip]\n  zzz = 1", `f:2:3: unknown key "gossip.zzz"`},
		{"unknown table", "# head\n\n[zzz]\nname = 1\nlisten = 2\n[gossip]\nlisten = 3", `f:3:2: unknown key "zzz"` + "\n" +
			`f:7:1: gossip.listen: found an integer; expected a string such as "127.0.0.1:7401"`},
		{"unknown list of tables", "[[zzz]]\na = 1", `f:1:3: unknown key "zzz"`},
		{"unknown deep table", "[gossip.zzz]\na = 1", `f:1:2: unknown key "gossip.zzz"`},
		{"unknown inline", "gossip = { zzz = 1 }", `f:1:12: unknown key "gossip.zzz"`},
		{"unknown dotted", "gossip.zzz.listen = 1", `f:1:1: unknown key "gossip.zzz.listen"`},
		{"typing error", "[gossip]\nlisen = \":1\"", `f:2:1: unknown key "gossip.lisen", did you mean "gossip.listen"?`},
		{"outside its table", "advertise = []", `f:1:1: unknown key "advertise", did you mean "gossip.advertise"?`},
		{"outside two tables", "listen = ':1'", `f:1:1: unknown key "listen"`},
		{"wrong case", "Name = 'a'", `f:1:1: unknown key "Name", did you mean "name"?`},
		{"dot in a name", `"gossip.listen" = ":1"`, `f:1:1: unknown key "\"gossip.listen\"", did you mean "gossip.listen"?`},
		{"control in a name", `"a\u001b[2J\n" = 1`, `f:1:1: unknown key "a\x1b[2J\n"`},
		{"empty name", `"" = 1`, `f:1:1: unknown key ""`},
		{"empty table", "[\"\"]\nname = 'a'", `f:1:2: unknown key ""`},
		{"integer", "name = 5", "f:1:1: name: found an integer; expected a string"},
		{"float", "name = 5.0", "f:1:1: name: found a float; expected a string"},
		{"boolean", "name = true", "f:1:1: name: found a boolean; expected a string"},
		{"date", "name = 2020-01-01", "f:1:1: name: found a date or time; expected a string"},
		{"list", "name = ['a']", "f:1:1: name: found a list; expected a string"},
		{"inline table", "name = {a = 1}", "f:1:1: name: found a table; expected a string"},
		{"dotted below a key", "name.a = 1", "f:1:1: name: found a table; expected a string"},
		{"table below a key", "[gossip.listen.a]", `f:1:2: gossip.listen: found a table; expected a string such as "127.0.0.1:7401"`},
		{"table as key", "[name]\na = 1", "f:1:2: name: found a table; expected a string"},
		{"list of tables as key", "[[services]]\na = 1", `f:1:3: services: found a list of tables; expected a list of strings such as ["192.0.2.1:7401"]`},
		{"key as table", "gossip = 5", "f:1:1: gossip: found an integer; expected a table"},
		{"list as table", "gossip = []", "f:1:1: gossip: found a list; expected a table"},
		{"list of tables as table", "[[gossip]]\nlisten = ':1'", "f:1:3: gossip: found a list of tables; expected a table"},
		{"string for list", "services = 'a:1'", `f:1:1: services: found a string; expected a list of strings such as ["192.0.2.1:7401"]`},
		{"wrong entry", "services = ['a:1', 2]", `f:1:1: services: found a list; expected a list of strings such as ["192.0.2.1:7401"]`},
		{"nested list", "services = [['a:1']]", `f:1:1: services: found a list; expected a list of strings such as ["192.0.2.1:7401"]`},
		{"number for duration", "[leaf]\nlife = 86400", `f:2:1: leaf.life: found an integer; expected a string such as "10s"`},
		{"duration without unit", "[leaf]\nlife = '86400'", `f:2:1: leaf.life = "86400": invalid duration; expected a value such as "500ms", "10s" or "1h30m"`},
		{"duration too big", "[leaf]\nlife = '9999999h'", `f:2:1: leaf.life = "9999999h": invalid duration; expected a value such as "500ms", "10s" or "1h30m"`},
		{"route as table", "[route]\nservice = 'a'", "f:1:2: route: found a table; expected [[route]] tables, each with service and backend"},
		{"route as text", "forward = 'a'", "f:1:1: forward: found a string; expected [[forward]] tables, each with service and listen"},
		{"route of texts", "route = ['a']", "f:1:1: route: found a list; expected [[route]] tables, each with service and backend"},
		{"route without", "\n[[route]]\nservice = 'a'\n[[forward]]\nlisten = 'a:1'\n[[route]]", "f:2:3: route: missing key \"backend\"; expected [[route]] tables, each with service and backend" + "\n" +
			"f:4:3: forward: missing key \"service\"; expected [[forward]] tables, each with service and listen" + "\n" +
			"f:6:3: route: missing key \"service\"; expected [[route]] tables, each with service and backend"},
		{"route of another kind", "[[route]]\nservice = 5\nbacken = 'a:1'\n", "f:2:1: route.service: found an integer; expected a string" + "\n" +
			`f:3:1: unknown key "route.backen", did you mean "route.backend"?`},
		{"inline route without", "route = [\n  {service = 'a'}]", `f:2:3: route: missing key "backend"; expected [[route]] tables, each with service and backend`},
		{"route with several", "[[route]]\nservice = 'a'\nhold = 'x'", `f:3:1: hold must be a duration such as 15m or 8h, not "x"` + "\n" +
			`f:1:3: route: missing key "backend"; expected [[route]] tables, each with service and backend`},
		{"several", "name = 5\nzzz = 1\n[leaf]\nlife = 'x'\n", "f:1:1: name: found an integer; expected a string\n" +
			"f:2:1: unknown key \"zzz\"\n" +
			`f:4:1: leaf.life = "x": invalid duration; expected a value such as "500ms", "10s" or "1h30m"`},
		{"too long", strings.Repeat("#", MaxFileSize+1), "f: file is larger than 65536 bytes"},
		{"longest", strings.Repeat("#", MaxFileSize-7) + "\nzzz=12", `f:2:1: unknown key "zzz"`},
	} {
		t.Run(c.name, func(t *testing.T) {
			layer, err := Parse([]byte(c.text), "f")
			if got := errorText(err); got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
			if layer.settings != nil {
				t.Error("Parse returned settings with its error")
			}
		})
	}
}

// A key that differs only in case is refused in every syntax. Otherwise Allow = ["*"] could override allow = [].
func TestKeysMustMatchInCase(t *testing.T) {
	capitalized := func(name string) string { return strings.ToUpper(name[:1]) + name[1:] }
	var files []string
	for _, k := range spellings {
		name, key := splitPath(k.Path)
		value := " = " + k.Type.literal(k.texts(Default()))
		switch {
		case k.isTables():
			files = append(files, "[["+capitalized(key)+"]]", capitalized(key)+" = []")
		case name == "":
			files = append(files, key+value+"\n"+capitalized(key)+value)
		default:
			right, wrong := key+value, capitalized(key)+value
			files = append(files,
				"["+name+"]\n"+right+"\n"+wrong, name+" = {"+right+", "+wrong+"}", name+"."+right+"\n"+name+"."+wrong,
				"["+capitalized(name)+"]\n"+right, capitalized(name)+" = {"+right+"}", capitalized(name)+"."+right)
		}

		for _, key := range k.tableKeys() {
			texts, _ := key.get()
			wrong := capitalized(key.name) + " = " + key.valueType().literal(texts)
			files = append(files, "[["+k.Path+"]]\n"+wrong, k.Path+" = [{"+wrong+"}]")
		}
	}
	files = append(files,
		"[[route]]\nservice = 'a.B'\nbackend = 'h:1'\nallow = []\nAllow = ['*']",
		"forward = [{service = 'a.B', listen = '127.0.0.1:1', allow = [], ALLOW = ['*']}]",
		"[[on]]\nevent = ['query']\nrun = ['//a']\nallow = []\n'Allow' = ['*']")

	for _, file := range files {
		if _, err := Parse([]byte(file), "f"); !strings.Contains(errorText(err), "unknown key") {
			t.Errorf("%q: got %v, want an unknown key", file, err)
		}
	}
}

func TestEmptyAllowListIsNotAnAbsentOne(t *testing.T) {
	for line, want := range map[string]AllowList{"": {}, "allow = []": Allow()} {
		file := "[[route]]\nservice = 'a.B'\nbackend = 'h:1'\n" + line + "\n[[forward]]\nservice = 'a.B'\nlisten = '127.0.0.1:1'\n" + line
		layer, err := Parse([]byte(file), "f")
		if err != nil {
			t.Fatal(err)
		}
		if c := layer.Apply(Default()); c.Routes[0].Allow != want || c.Forwards[0].Allow != want {
			t.Errorf("%q: got %+v and %+v, want the list %+v", line, c.Routes, c.Forwards, want)
		}
	}
}

// Syntax errors come from go-toml, so only their position is checked and not their wording.
func TestParseSyntaxErrors(t *testing.T) {
	for _, c := range []struct{ name, text, place string }{
		{"no value", "name = \n", "f:1:8: "},
		{"no key", "= 1", "f:1:1: "},
		{"open string", "\nname = \"a", "f:2:9: "},
		{"key twice", "name = 'a'\nname = 'b'", "f:2:1: "},
		{"table twice", "[gossip]\n[gossip]", "f:2:2: "},
		{"not utf-8", "name = '\xff'", "f:1:9: "},
		{"zero byte", "name = 'a'\n\x00", "f:2:1: "},
		{"deep", "a = " + strings.Repeat("[", 60_000), "f:1:"},
	} {
		_, err := Parse([]byte(c.text), "f")
		if got := errorText(err); !strings.HasPrefix(got, c.place) || strings.Contains(got, "toml:") {
			t.Errorf("%s: got %q, want it to begin with %q", c.name, got, c.place)
		}
	}
}

// Of 5000 errors, Parse lists the first maxErrors and counts the rest.
func TestParseLimitsTheNumberOfErrors(t *testing.T) {
	var b strings.Builder
	for i := range 5000 {
		// Each line sets a different unknown key.
		b.WriteString("x" + strings.Repeat("y", i%3) + "_" + string(rune('a'+i%26)) + string(rune('a'+i/26%26)) + string(rune('a'+i/676)) + "=1\n")
	}
	_, err := Parse([]byte(b.String()), "f")
	lines := strings.Split(errorText(err), "\n")
	if len(lines) != maxErrors+1 || lines[maxErrors] != "and 4968 more errors" {
		t.Errorf("got %d lines ending with %q, want maxErrors and a count of 4968 more", len(lines), lines[len(lines)-1])
	}
}

// For any input, Parse returns either an error that is safe to print or settings that survive a round trip through
// Template.
func FuzzParse(f *testing.F) {
	f.Add([]byte("name = 'a'\nservices = ['a:1', \"b:2\"]\n[gossip]\ninterval = '1s'\n"))
	f.Add([]byte("gossip = { listen = ':0', advertise = [] }\nstale.strict = true"))
	f.Add([]byte("[[gossip]]\n[zzz.\"a.b\"]\n\"\\u001b\" = 1979-05-27T07:32:00Z"))
	f.Add([]byte("name = \"\"\"\\\n  a\"\"\"\n# c\r\nx = [1, [2.5, {a = true}]]"))
	f.Add([]byte("\ufffd"))
	f.Add([]byte("'\ufffd' = 1"))
	for _, key := range []string{`\u001b`, strings.Repeat(`\U000E0001`, 1000), strings.Repeat("k", 10000)} {
		f.Add([]byte(strings.Repeat(`"`+key+`" = 1`+"\n", 2)))
	}
	f.Add(Template(Default()))
	f.Fuzz(func(t *testing.T, data []byte) {
		layer, err := Parse(data, "f")
		if err != nil {
			if layer.settings != nil {
				t.Fatal("Parse returned settings with its error")
			}
			checkErrorText(t, err.Error())
			return
		}
		c := layer.Apply(Default())
		checkRoundTrip(t, c)
		if err := c.Validate(); err != nil {
			checkErrorText(t, err.Error())
		}
	})
}

// checkErrorText checks that an error is safe to show on a terminal: it has only printable characters and a bounded
// length.
func checkErrorText(t *testing.T, text string) {
	t.Helper()
	if len(text) > 64*(maxErrors+1)*100 {
		t.Fatalf("the error is too long: %d bytes", len(text))
	}
	for _, r := range text {
		if r != '\n' && !unicode.IsPrint(r) || r == unicode.ReplacementChar {
			t.Fatalf("unprintable character %q in the error %q", r, text)
		}
	}
	if strings.Count(text, "\n") > maxErrors {
		t.Fatalf("the error is too long: %d lines", strings.Count(text, "\n"))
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
