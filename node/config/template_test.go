package config

import (
	"math/rand"
	"reflect"
	"strings"
	"testing"
	"time"
)

// Parsing the template of a configuration reproduces it, even if its values are invalid or need escapes.
func TestTemplateRoundTrip(t *testing.T) {
	random := rand.New(rand.NewSource(1))
	configs := []Config{Default(), {}, {Name: "quote\"back\\slash\tnew\nline\x00\x7fé日", Seeds: []string{"", "\"", ","}}}
	for range 200 {
		configs = append(configs, randomConfig(random))
	}
	for _, c := range configs {
		checkRoundTrip(t, c)
	}
}

// checkRoundTrip checks that parsing the template of c gives c again.
func checkRoundTrip(t *testing.T, c Config) {
	t.Helper()
	text := Template(c)
	layer, err := Parse(text, "f")
	if err != nil {
		if len(text) > MaxFileSize {
			return // escapes and comments make a file longer; such a config is not valid
		}
		t.Fatalf("%v in\n%s", err, text)
	}
	if got := layer.Apply(Default()); !reflect.DeepEqual(got, c) {
		t.Errorf("got  %+v\nwant %+v\nfrom\n%s", got, c, text)
	}
}

// randomConfig changes some of the keys, to values of the right type that need not be valid.
func randomConfig(random *rand.Rand) Config {
	c := Default()
	for _, k := range table {
		if random.Intn(2) == 0 {
			continue
		}
		switch field := k.field(&c).(type) {
		case *string:
			*field = randomText(random)
		case *time.Duration:
			*field = time.Duration(random.Int63()) >> random.Intn(63)
		case *[]string:
			for range random.Intn(5) {
				*field = append(*field, randomText(random))
			}
		case *[]Rule:
			for range random.Intn(3) {
				p := Rule{Service: strings.ReplaceAll(randomText(random), "=", ""), Address: randomText(random)}
				if k.Path == "forward" {
					p.Pick = randomText(random)
				}
				*field = append(*field, p)
			}
		case *[]Handler:
			for range random.Intn(3) {
				h := Handler{Timeout: time.Duration(random.Int63()) >> random.Intn(63)}
				for _, list := range []*[]string{&h.Event, &h.Run, &h.From} {
					for range random.Intn(3) {
						*list = append(*list, randomText(random))
					}
				}
				*field = append(*field, h)
			}
		}
	}
	return c
}

func randomText(random *rand.Rand) string {
	const runes = "abc019-.:[]\"'\\#=,\n\r\té\x00\x7f"
	var text []rune
	for range random.Intn(12) {
		text = append(text, []rune(runes)[random.Intn(len([]rune(runes)))])
	}
	return string(text)
}

// A template sets the changed settings, shows common defaults as comments, and fits in 40 lines of 80 columns.
func TestTemplate(t *testing.T) {
	c := Default()
	c.Name = "alpha"
	c.Register.Listen = "127.0.0.1:0"
	c.Gossip.Advertise = []string{"a:1", "[::1]:2"}
	c.Dead.Keep = time.Hour
	text := string(Template(c))
	lines := strings.Split(text, "\n")
	for _, want := range []string{
		`name = "alpha"`, `#seeds = []`, `#gossip.listen = ":7401"`, `gossip.advertise = ["a:1", "[::1]:2"]`,
		`register.listen = "127.0.0.1:0"`, `#log.format = "text"`, `dead.keep = "1h"`,
	} {
		found := 0
		for _, line := range lines {
			if line == want {
				found++
			}
		}
		if found != 1 {
			t.Errorf("got %d occurrences of %q, want 1, in\n%s", found, want, text)
		}
	}
	if len(lines) > 40 {
		t.Errorf("%d lines do not fit on a screen", len(lines))
	}
	for _, line := range lines {
		if len(line) > 80 {
			t.Errorf("got a line of %d bytes, want at most 80: %s", len(line), line)
		}
	}
}

// A template sets only the name and the changed settings.
func TestTemplateOmitsDefaults(t *testing.T) {
	c := Default()
	c.Name = "alpha"
	c.Seeds = []string{"a:1"}
	var got []string
	for line := range strings.Lines(string(Template(c))) {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "#") {
			got = append(got, line)
		}
	}
	want := []string{`name = "alpha"`, `seeds = ["a:1"]`}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("statements = %q, want %q", got, want)
	}
}

// Uncommenting every key gives the same configuration, so the comments show the real defaults.
func TestTemplateShowsDefaults(t *testing.T) {
	c := Default()
	var lines []string
	for line := range strings.Lines(string(Template(c))) {
		// A commented-out setting has no space after the #, unlike an explanation.
		if strings.HasPrefix(line, "#") && !strings.HasPrefix(line, "# ") {
			line = line[1:]
		}
		lines = append(lines, line)
	}
	layer, err := Parse([]byte(strings.Join(lines, "")), "f")
	if err != nil {
		t.Fatal(err)
	}
	if want := 9; len(layer.settings) != want { // the name and the eight commonSettings
		t.Errorf("%d settings, want %d", len(layer.settings), want)
	}
	if got := layer.Apply(c); !reflect.DeepEqual(got, c) {
		t.Errorf("got  %+v\nwant %+v", got, c)
	}
}

// Any setting can be appended to a generated file, and its example can be uncommented.
func TestTemplateTakesAdditions(t *testing.T) {
	generated := string(Template(Default()))
	for _, k := range table[1:] { // the name is already set
		if k.isTables() {
			continue
		}
		additions := []string{k.preferred().line(Default())}
		if name, key := splitPath(k.Path); name != "" {
			additions = append(additions, "["+name+"]\n"+key+" = "+k.Type.literal(k.texts(Default())))
		}
		for _, addition := range additions {
			layer, err := Parse([]byte(generated+addition), "f")
			if _, set := layer.settings[k.Path]; err != nil || !set {
				t.Errorf("appending %q: %v", addition, err)
			}
		}
	}
	head, example, _ := strings.Cut(generated, "#   [[on]]")
	example = strings.NewReplacer("#", "", `["/`, `["//`).Replace(example) // the path is then absolute on Windows too
	layer, err := Parse([]byte(head+"[[on]]"+example), "f")
	if c := layer.Apply(Default()); err != nil || len(c.On) != 1 || c.Validate() != nil {
		t.Errorf("the uncommented example gives %+v, %v; want one valid handler", c.On, err)
	}
}
