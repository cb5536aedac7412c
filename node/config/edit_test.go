package config

import (
	"math/rand/v2"
	"os"
	"reflect"
	"strings"
	"testing"
)

// edit applies a change to the contents of a file. The change "KEY VALUE..." sets a key, and "KEY" alone unsets it.
func edit(file, change string) (string, Loaded, error) {
	words := strings.Split(change, " ")
	e, err := Unset(words[0])
	if len(words) > 1 {
		e, err = Set(words[0], words[1:]...)
	}
	if err != nil {
		return "", Loaded{}, err
	}
	data, loaded, err := e.Apply([]byte(file), "f")
	return string(data), loaded, err
}

// An edit sets or removes one setting, and keeps the file's comments, indentation and line endings. A change without a
// value unsets the key.
func TestEdit(t *testing.T) {
	for _, c := range []struct{ file, change, want string }{
		{"", "log.level debug", "log.level = \"debug\"\n"},
		{"name = 'a'", "view.size 300", "name = 'a'\nview.size = 300\n"},
		{"[log]\n  level = 'warn' # why\n", "log.level debug", "[log]\n  level = \"debug\" # why\n"},
		{"[log]\n  level = 'warn' # why\n", "log.level", "[log]\n  # why\n"},
		{"[log]\r\n#level = \"info\"\r\n", "log.level warn", "[log]\r\n#level = \"info\"\r\nlevel = \"warn\"\r\n"},
		{"# about log\n[log]\n", "tags a=1,b=2 c=\"", "tags = [\"a=1\", \"b=2\", \"c=\\\"\"]\n# about log\n[log]\n"},
		{"tags = [\n'a=1', # why\n]\n", "tags ", "#tags = [\n#'a=1', # why\n#]\ntags = []\n"},
		{"tags = [\n#name = 'x'\n]\n", "name a", "tags = [\n#name = 'x'\n]\nname = \"a\"\n"},
		{"[gossip]\n[register]\n#listen = 1\n", "gossip.listen :1", "[gossip]\nlisten = \":1\"\n[register]\n#listen = 1\n"},
		{"log.level = 7\n", "log.level warn", "log.level = \"warn\"\n"},
		{"name = 'a'\n", "log.level", "name = 'a'\n"},
	} {
		if got, _, err := edit(c.file, c.change); got != c.want || err != nil {
			t.Errorf("%q in %q: got %q, %v; want %q", c.change, c.file, got, err, c.want)
		}
	}
}

// An edit fails with an explanation if the key or value is invalid, or if the file cannot be edited or would be
// invalid.
func TestEditErrors(t *testing.T) {
	for _, c := range []struct{ file, change, want string }{
		{"", "level debug", `unknown key "level", did you mean "log.level"?`},
		{"", "log.level loud", "valid values: debug, info"},
		{"", "name a b", "expected one value"},
		{"", "route a.B=127.0.0.1:1", "with g2g route add"},
		{"", "on dead=/a", "with g2g handler add"},
		{"", "register.listen 0.0.0.0:7401", "port conflicts with gossip.listen"},
		{"log = {level = 'warn'}\n", "log.level", "f:1: log is not a [log] table"},
		{"[log]\nlevl = 1\n", "name a", `f:2:1: unknown key "log.levl"`},
		{"[log\n", "name a", "f:1:"},
		{strings.Repeat("#", MaxFileSize), "name a", "file is larger than"},
	} {
		if _, _, err := edit(c.file, c.change); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: got %v, want %q", c.change, err, c.want)
		}
	}
}

// Each edit of a generated file changes exactly one setting, and unsetting them all restores the file.
func TestEditsAreIndependentAndReversible(t *testing.T) {
	start := Default()
	start.Name, start.Routes = "alpha", []Rule{{Service: "a.B", Address: "127.0.0.1:3"}}
	checkEdits(t, string(Template(start)), start)
	start.Routes = nil
	checkEdits(t, string(Template(start)), start)
	checkEdits(t, longFile(t), start)
}

// longFile returns the file that version 0.3 generates, which has tables and shows every setting.
func longFile(t *testing.T) string {
	t.Helper()
	data, err := os.ReadFile("testdata/long.toml")
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// A setting that the generated file does not show is inserted after the last commented-out one, log.format.
func TestUncommonSettingGoesAfterTheOthers(t *testing.T) {
	got, _, err := edit(string(Template(Default())), "dead.keep 1h")
	if err != nil || !strings.Contains(got, "#log.format = \"text\"\ndead.keep = \"1h\"\n\n") {
		t.Errorf("want dead.keep after the last commented setting, got error %v and:\n%s", err, got)
	}
}

// checkEdits applies random edits to a file and checks the settings after each. It then unsets them all, and expects the
// original file.
func checkEdits(t *testing.T, original string, start Config) {
	t.Helper()
	changes := []string{
		"services a:1 b:2", "seeds c:3", "tags a=#", "gossip.listen :1", "register.listen :2", "data.rate 1MiB", "dead.keep 30s",
		"stale.strict true", "order.strict true", "view.size 300", "log.level warn", "log.level debug", "log.format json",
	}
	random := rand.New(rand.NewPCG(1, 2))
	file, want := original, start
	apply := func(change string) {
		words := strings.Split(change, " ")
		k, _ := lookUp(words[0])
		texts := words[1:]
		if len(texts) == 0 {
			texts = k.texts(start)
		}
		edited, loaded, err := edit(file, change)
		if err != nil || k.assign(&want, texts) != nil || !reflect.DeepEqual(loaded.Config, want) {
			t.Fatalf("%q: got %+v, %v; want %+v", change, loaded.Config, err, want)
		}
		file = edited
	}
	for range 100 {
		change := changes[random.IntN(len(changes))]
		// A third of the edits unset the key.
		if random.IntN(3) == 0 {
			change = strings.Fields(change)[0]
		}
		apply(change)
	}
	for _, change := range changes {
		apply(strings.Fields(change)[0])
	}
	if file != original {
		t.Errorf("the file was not restored:\n%s", file)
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
