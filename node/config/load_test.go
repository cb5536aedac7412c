package config

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"
)

// Flags override the environment, which overrides the file and the defaults. Each entry names the source of its value.
func TestLoadPrecedence(t *testing.T) {
	dir := t.TempDir()
	file := writeConfig(t, dir, "name = 'from-file'\n\n[gossip]\nlisten = ':1'\ninterval = '2s'\n\n[register]\nlisten = ':2'\n[log]\nlevel='warn'\n")
	env := environment{
		"G2G_GOSSIP_LISTEN": ":11", "G2G_REGISTER_LISTEN": ":12", "G2G_SEEDS": "a:1, b:2", "G2G_LOG_LEVEL": "", // empty: unset
	}
	flags := Values{"register.listen": {"127.0.0.1:22"}, "gossip.advertise": {"a:1", "[::1]:2"}}

	loaded, err := Load(dir, env.get, flags)
	if err != nil {
		t.Fatal(err)
	}
	want := []Entry{
		{"name", "from-file", "file " + file + ":1"},
		{"services", "a:1,b:2", "environment G2G_SEEDS"},
		{"tags", "", "default"},
		{"gossip.listen", ":11", "environment G2G_GOSSIP_LISTEN"},
		{"gossip.advertise", "a:1,[::1]:2", "flag --advertise"},
		{"gossip.interval", "2s", "file " + file + ":5"},
		{"register.listen", "127.0.0.1:22", "flag --register"},
		{"signature.period", "1s", "default"},
		{"signature.source", "data", "default"},
		{"data.rate", "256KiB", "default"},
		{"data.capacity", "100000", "default"},
		{"stale.strict", "false", "default"},
		{"dead.keep", "10m", "default"},
		{"view.size", "256", "default"},
		{"order.rebuild", "30s", "default"},
		{"order.strict", "false", "default"},
		{"leaf.life", "24h", "default"},
		{"stop.timeout", "20s", "default"},
		{"monitor.listen", "", "default"},
		{"log.format", "text", "default"},
		{"log.level", "warn", "file " + file + ":10"},
		{"handlers.serf", "false", "default"},
		{"proxy.max_message", "4MiB", "default"},
		{"proxy.window", "8MiB", "default"},
		{"proxy.memory", "1GiB", "default"},
		{"proxy.patient", "true", "default"},
		{"relay.direct", "true", "default"},
		{"relay.offer", "true", "default"},
		{"relay.rate", "256KiB", "default"},
		{"relay.use", "auto", "default"},
		{"outbound.proxy", "", "default"},
		{"route", "", "default"},
		{"forward", "", "default"},
		{"on", "", "default"},
	}
	if got := loaded.Entries(); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	config := Default()
	config.Name = "from-file"
	config.Seeds = []string{"a:1", "b:2"}
	config.Gossip = Gossip{":11", []string{"a:1", "[::1]:2"}, 2 * time.Second}
	config.Register.Listen = "127.0.0.1:22"
	config.Log.Level = "warn"
	if !reflect.DeepEqual(loaded.Config, config) {
		t.Errorf("got  %+v\nwant %+v", loaded.Config, config)
	}
}

// Every key has the same precedence. The test adds the file, the environment and the flag in turn, and each must
// override the one before.
func TestLoadPrecedenceOfEveryKey(t *testing.T) {
	// Each triple holds the values for the file, the environment and the flag.
	values := map[Type][3]string{
		Text: {"a", "b", "c"}, Address: {":1", ":2", ":3"}, Addresses: {"a:1", "b:1", "c:1"}, Duration: {"12s", "13s", "14s"}, Amount: {"100KiB", "2MiB", "0"}, Tags: {"a=1", "b=2", "c=3"}, Number: {"300", "400", "500"},
		Members: {"a", "none", "c"},
		Rules:   {"a.B=127.0.0.1:1", "a.C=127.0.0.1:2", ""}, Handlers: {"dead=//a", "left=//b,broadcast:deploy=//c", ""},
	}
	for _, k := range Keys() {
		t.Run(k.Path, func(t *testing.T) {
			value, ok := values[k.Type]
			// Some settings do not accept the general values of their type.
			switch {
			case k.Path == "log.format":
				value = [3]string{"json", "json", "json"}
			case k.Type == Switch:
				value = [3]string{"true", "true", "true"}
			case k.Path == "signature.source":
				value = [3]string{"application", "application", "application"}
			case k.Type == Choice:
				value = [3]string{"debug", "warn", "error"}
			case k.Path == "outbound.proxy":
				value = [3]string{"http://u:p@a:1", "env", "socks5://b"}
			case k.Path == "proxy.memory":
				value = [3]string{"100MiB", "2GiB", "0"}
			case k.Path == "leaf.life":
				value = [3]string{"2m", "3m", "4m"}
			case k.Path == "signature.period":
				value = [3]string{"2s", "2.5s", "3s"}
			case !ok:
				t.Fatalf("no values for type %q", k.Type)
			}
			dir := t.TempDir()
			env := environment{}
			flags := Values{}
			expect := func(text, origin string) {
				t.Helper()
				loaded, err := Load(dir, env.get, flags)
				if err != nil {
					t.Fatal(err)
				}
				if got := strings.Join(k.texts(loaded.Config), ","); got != text || loaded.Origin(k.Path) != origin {
					t.Errorf("got %q from %q, want %q from %q", got, loaded.Origin(k.Path), text, origin)
				}
			}
			expect(strings.Join(k.texts(Default()), ","), "default")
			tableName, key := splitPath(k.Path)
			text := key + " = " + k.Type.literal(value[:1])
			switch k.Type {
			case Rules:
				text = "[[" + key + "]]\nservice = 'a.B'\n" + k.tableKeys()[1].name + " = '127.0.0.1:1'"
			case Handlers:
				text = "[[on]]\nevent = ['dead']\nrun = ['//a']"
			}
			file := writeConfig(t, dir, text)
			if tableName != "" {
				file = writeConfig(t, dir, "["+tableName+"]\n"+key+" = "+k.Type.literal(value[:1]))
				expect(value[0], "file "+file+":2")
			} else {
				expect(value[0], "file "+file+":1")
			}
			env[k.Env] = value[1]
			expect(value[1], "environment "+k.Env)
			if k.Flag != "" {
				flags[k.Path] = value[2:]
				expect(value[2], "flag --"+k.Flag)
			}
		})
	}
}

// Load returns the defaults if the file or the whole directory is missing.
func TestLoadWithoutAnything(t *testing.T) {
	for _, dir := range []string{t.TempDir(), filepath.Join(t.TempDir(), "none")} {
		loaded, err := Load(dir, environment{}.get, nil)
		if err != nil || !reflect.DeepEqual(loaded.Config, Default()) {
			t.Errorf("got %+v, %v; want the defaults", loaded.Config, err)
		}
	}
}

// Load lists the errors of all sources, each with its origin. An invalid value that is overridden is not an error.
func TestLoadErrors(t *testing.T) {
	const noDuration = `: invalid duration; expected a value such as "500ms", "10s" or "1h30m"`
	for _, c := range []struct {
		name, file string
		env        environment
		flags      Values
		want       string // FILE stands for the file's path
	}{
		{"unknown key", "zzz = 1", nil, nil, `FILE:1:1: unknown key "zzz"`},
		{"type in each", "name = 1", environment{"G2G_LEAF_LIFE": "x", "G2G_STALE_STRICT": "yes"}, Values{"name": {"a", "b"}},
			"FILE:1:1: name: found an integer; expected a string\n" +
				`environment G2G_STALE_STRICT: stale.strict = "yes": expected true or false` + "\n" +
				`environment G2G_LEAF_LIFE: leaf.life = "x"` + noDuration + "\n" +
				`flag --name: name: given 2 times; expected one value`},
		{"rule in each", "name = 'a'\n[gossip]\n\ninterval = '1ms'", environment{"G2G_LEAF_LIFE": "1s", "G2G_GOSSIP_ADVERTISE": "a:1,,b"},
			Values{"log.format": {"xml"}},
			`environment G2G_GOSSIP_ADVERTISE: gossip.advertise[1] = "": not in host:port format; valid values: up to 16` + wantAddress + "\n" +
				`environment G2G_GOSSIP_ADVERTISE: gossip.advertise[2] = "b": not in host:port format; valid values: up to 16` + wantAddress + "\n" +
				`FILE:4: gossip.interval = "1ms": too short; valid values: 100ms to 1h` + "\n" +
				`environment G2G_LEAF_LIFE: leaf.life = "1s": too short; valid values: 1m to 720h` + "\n" +
				`flag --log-format: log.format = "xml": unknown value; valid values: text or json`},
		{"quoted switch", "stale.strict = 'true'", nil, nil, "FILE:1:1: stale.strict: found a string; expected true or false, without quotes"},
		{"overridden", "signature.period = '2m'\nname = 'A'", environment{"G2G_SIGNATURE_PERIOD": "1s"}, Values{"name": {"a"}}, ""},
		{"flags", "", nil, Values{"zzz": {"a"}, "leaf.life": {"1h"}, "name": {}},
			`flags: no flag sets key "leaf.life"` + "\n" + `flag --name: name: given 0 times; expected one value` + "\n" + `flags: no flag sets key "zzz"`},
		{"long", strings.Repeat("#", MaxFileSize+10), nil, nil, "FILE: file is larger than 65536 bytes"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			file := writeConfig(t, dir, c.file)
			loaded, err := Load(dir, c.env.get, c.flags)
			if got, want := errorText(err), strings.ReplaceAll(c.want, "FILE", file); got != want {
				t.Errorf("got  %s\nwant %s", got, want)
			}
			if err != nil && !reflect.DeepEqual(loaded, Loaded{}) {
				t.Error("Load returned a value with its error")
			}
		})
	}
}

// A g2g.toml that cannot be read, here a directory, is an error and is not treated as missing.
func TestLoadUnreadable(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, FileName), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(dir, environment{}.get, nil); err == nil || !strings.HasPrefix(err.Error(), "read configuration: ") {
		t.Errorf("got %v, want a \"read configuration\" error", err)
	}
}

// LoadFile reports the line of each value and error. Unlike Load, it fails if the file is missing.
func TestLoadFile(t *testing.T) {
	file := writeConfig(t, t.TempDir(), "name = 'a'\nleaf.life = '1h'")
	loaded, err := LoadFile(file)
	if err != nil || loaded.Config.Leaf.Life != time.Hour || loaded.Origin("leaf.life") != "file "+file+":2" {
		t.Errorf("got %+v, %v; want leaf.life = 1h from line 2", loaded, err)
	}
	file = writeConfig(t, t.TempDir(), "\nname = 'A'\n")
	if _, err := LoadFile(file); errorText(err) != file+`:2: name = "A": contains invalid characters`+wantName {
		t.Errorf("got %v, want an invalid name in line 2", err)
	}
	if _, err := LoadFile(file + ".none"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want fs.ErrNotExist", err)
	}
}

// Every error in a file is reported with its line, and a byte order mark is accepted.
func TestSampleFilesReportEveryError(t *testing.T) {
	for file, want := range map[string][]string{
		"config-bom.toml":        nil,
		"config-many.toml":       {`:1:1: unknown key "nam"`, `:3:1: gossip.interval = "90"`, `:4: gossip.listen = "x"`, `:6: log.level = "loud"`},
		"config-route-line.toml": {`:10: route[1] = "p.B=http://x:2"`},
	} {
		_, err := LoadFile("testdata/" + file)
		var got []string
		if err != nil {
			got = strings.Split(err.Error(), "\n")
		}
		if len(got) != len(want) {
			t.Errorf("%s: got errors %q, want %q", file, got, want)
			continue
		}
		for i, begin := range want {
			if !strings.HasPrefix(got[i], "testdata/"+file+begin) {
				t.Errorf("%s: got %s, want it to start at %s", file, got[i], begin)
			}
		}
	}
}

// An error in a list names the line of the entry, not that of the key.
func TestListErrorsHaveTheLineOfTheirEntry(t *testing.T) {
	file := writeConfig(t, t.TempDir(), "services = [\n'a:1',\n'b',\n]\nroute = [\n{service = 'p.A', backend = 'a:1'},\n{service = 'p.B', backend = 'b'}]\n")
	_, err := LoadFile(file)
	if got := errorText(err); !strings.HasPrefix(got, file+":3: services[1]") || !strings.Contains(got, "\n"+file+":7: route[1]") {
		t.Errorf("got %s, want errors in lines 3 and 7", got)
	}
}

// Loaded addresses are in canonical form. localhost becomes 127.0.0.1 in a forward, but stays in a route.
func TestAddressesAreNormalized(t *testing.T) {
	file := writeConfig(t, t.TempDir(), "services = ['Mesh.Example.:7401']\ngossip.listen = '[0:0::1]:0'\n[[route]]\nservice = 'p.A'\nbackend = 'LocalHost:1'\n"+
		"[[forward]]\nservice = 'p.A'\nlisten = 'localhost:9100'\n")
	loaded, err := LoadFile(file)
	c := loaded.Config
	if err != nil || c.Seeds[0] != "mesh.example:7401" || c.Gossip.Listen != "[::1]:0" || c.Routes[0].Address != "localhost:1" || c.Forwards[0].Address != "127.0.0.1:9100" {
		t.Errorf("got %+v, %v; want addresses in canonical form", c, err)
	}
}

func TestApplyCopiesLists(t *testing.T) {
	layer, err := Parse([]byte("services = ['a:1']"), "f")
	if err != nil {
		t.Fatal(err)
	}
	layer.Apply(Default()).Seeds[0] = "changed"
	if got := layer.Apply(Default()).Seeds[0]; got != "a:1" {
		t.Errorf("changing the result of Apply changed the layer: got %q, want \"a:1\"", got)
	}
}

func TestApplyCopiesHandlers(t *testing.T) {
	layer, err := Parse([]byte("[[on]]\nevent = ['a']\nrun = ['b']\nfrom = ['c']"), "f")
	if err != nil {
		t.Fatal(err)
	}
	changed := layer.Apply(Default()).On[0]
	clear(changed.Event)
	clear(changed.Run)
	clear(changed.From)

	want := Handler{Event: []string{"a"}, Run: []string{"b"}, From: []string{"c"}, Timeout: handlerTimeout}
	if got := layer.Apply(Default()).On[0]; !reflect.DeepEqual(got, want) {
		t.Errorf("changing the result of Apply changed the layer: got %+v, want %+v", got, want)
	}
}

type environment map[string]string

func (e environment) get(name string) string { return e[name] }

// writeConfig creates the configuration file in dir, and returns its path.
func writeConfig(t *testing.T, dir, text string) string {
	t.Helper()
	path := filepath.Join(dir, FileName)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// SetTables restores handlers and forwards from their entries, even if their values contain the separators of the text
// form. It refuses all other settings but routes.
func TestSetTablesReadsEntries(t *testing.T) {
	short := Handler{Event: []string{"user:a.B"}, Run: []string{"/a,b{"}, Timeout: handlerTimeout}
	long := Handler{Event: []string{"dead", "left"}, Run: []string{"/a", `\"},{"event":`, "},dead=/x"}, Timeout: time.Minute, Allow: Allow()}
	want := Config{
		On:       []Handler{short, long, long, short, short},
		Forwards: []Rule{{Service: "a?b=c&d=e", Address: "127.0.0.1:1", Allow: Allow("*", "x@1:2+3")}, {Service: "b", Address: "[::1]:2"}},
	}
	var got Config
	for _, e := range (Loaded{Config: want}).Entries() {
		if err := got.SetTables(e.Key, e.Value); (err == nil) != (e.Key == "on" || e.Key == "route" || e.Key == "forward") {
			t.Errorf("SetTables(%s) returned %v, want success only for on, route and forward", e.Key, err)
		}
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// throughText converts the rules and handlers of c to the syntax of the environment and back.
func throughText(c Config) Config {
	parsed := Default()
	for _, e := range (Loaded{Config: c}).Entries() {
		_ = parsed.SetTables(e.Key, e.Value) // fails for the settings that are not tables
	}
	return parsed
}
