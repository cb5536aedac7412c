package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

const templateHead = `# Configuration file for a g2g node. Flags override environment variables, which override this file.
# Commented-out settings show their default values. To change a setting, uncomment and edit it.
# Then run "g2g reload" to apply the change. "g2g config set KEY VALUE" does both. Run
# "g2g config view --origin" to see each value and its source.
`

// formatOneTables are the tables that every release accepts. A release rejects any other table that
// it does not know, even an empty one. Keys of other tables are therefore written as dotted keys
// before the first table, where they are only comments until they are set.
var formatOneTables = []string{"gossip", "register", "signature", "stale", "order", "leaf", "log"}

// Template returns a commented configuration file for c. Parsing the file and applying the result
// to [Default] reproduces c.
//
// The file always sets the node's name, so that renaming the host does not rename the node. Any
// other setting that has its default value is commented out, so that later versions of g2g can
// change the default.
func Template(c Config) []byte {
	var b strings.Builder
	b.WriteString(templateHead)
	defaults := Default()
	current := ""
	keys := Keys()
	slices.SortStableFunc(keys, func(a, b Key) int {
		first, _ := a.place()
		second, _ := b.place()
		return cmp.Compare(min(len(first), 1), min(len(second), 1))
	})
	for _, k := range keys {
		if k.isTables() {
			fmt.Fprintf(&b, "\n%s%s", k.comment(), k.tables(c))
			continue
		}
		name, key := k.place()
		if name != current {
			fmt.Fprintf(&b, "\n[%s]\n", name)
			current = name
		}
		value := k.texts(c)
		mark := ""
		if k.Path != "name" && slices.Equal(value, k.texts(defaults)) {
			mark = "#"
		}
		fmt.Fprintf(&b, "\n%s%s%s = %s\n", k.comment(), mark, key, k.literal(value))
	}
	return []byte(b.String())
}

// place returns the table that k is written in, and its name within that table.
func (k Key) place() (table, key string) {
	if table, key = splitPath(k.Path); !slices.Contains(formatOneTables, table) {
		return "", k.Path
	}
	return table, key
}

// tables formats the tables of k, or a commented-out example if c has none.
func (k Key) tables(c Config) string {
	var tables []string
	switch k.Type {
	case Handlers:
		for _, h := range c.On {
			tables = append(tables, k.table("", h.keys()))
		}
	default:
		for _, text := range k.texts(c) {
			p, _ := parsePassage(text)
			tables = append(tables, k.table("", p.keys(k)))
		}
	}
	if tables != nil {
		return strings.Join(tables, "\n")
	}
	example := Passage{Service: "pkg.Service", Address: "127.0.0.1:9000"}.keys(k)
	switch k.Path {
	case "forward":
		example[1].text = tomlString("127.0.0.1:9100") // a different port, so that both examples can be enabled together
	case "on":
		example = Handler{Event: []string{"dead", "left"}, Run: []string{"/etc/g2g/balancer.sh"}, Timeout: handlerTimeout}.keys()
	}
	return "# Example:\n" + k.table("#   ", example)
}

// A tableKey is one line of a table: a key and its value in TOML.
type tableKey struct{ name, text string }

func (k Key) table(mark string, keys []tableKey) string {
	text := fmt.Sprintf("%s[[%s]]\n", mark, k.Path)
	for _, key := range keys {
		text += mark + key.name + " = " + key.text + "\n"
	}
	return text
}

func (h Handler) keys() []tableKey {
	keys := []tableKey{{eventKey, tomlList(h.Event)}, {runKey, tomlList(h.Run)}}
	if h.Timeout != handlerTimeout {
		keys = append(keys, tableKey{timeoutKey, tomlString(formatDuration(h.Timeout))})
	}
	if h.From != nil {
		keys = append(keys, tableKey{fromKey, tomlList(h.From)})
	}
	return keys
}

// splitPath splits "gossip.listen" into table and key. The table is "" for a top-level key.
func splitPath(path string) (name, key string) {
	if name, key, ok := strings.Cut(path, "."); ok {
		return name, key
	}
	return "", path
}

// comment formats the documentation of k as comment lines.
func (k Key) comment() string {
	overrides := "Environment: " + k.Env
	if k.Flag != "" {
		overrides += ". Flag: --" + k.Flag
	}
	return wrap("# ", k.Doc, 100) + wrap("# ", "Valid values: "+k.Rule+".", 100) +
		wrap("# ", overrides+". Takes effect on "+k.takesEffectOn()+".", 100)
}

// literal formats texts as k's value in TOML.
func (k Key) literal(texts []string) string {
	if k.Type == Switch || k.Type == Number {
		return strings.Join(texts, "")
	}
	if k.isList() {
		return tomlList(texts)
	}
	return tomlString(strings.Join(texts, ""))
}

func tomlList(texts []string) string {
	quoted := make([]string, len(texts))
	for i, text := range texts {
		quoted[i] = tomlString(text)
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}

// tomlString formats a TOML basic string, which has fewer escapes than a Go string.
func tomlString(text string) string {
	var b strings.Builder
	b.WriteByte('"')
	for _, r := range text {
		switch {
		case r == '"' || r == '\\':
			b.WriteByte('\\')
			b.WriteRune(r)
		case r < ' ' || r == 0x7f:
			fmt.Fprintf(&b, `\u%04X`, r)
		default:
			b.WriteRune(r)
		}
	}
	b.WriteByte('"')
	return b.String()
}

// wrap breaks text between words into lines of at most width bytes that start with prefix.
func wrap(prefix, text string, width int) string {
	var b strings.Builder
	line := prefix
	for _, word := range strings.Fields(text) {
		if len(line) > len(prefix) && len(line)+len(word) > width {
			b.WriteString(strings.TrimRight(line, " ") + "\n")
			line = prefix
		}
		line += word + " "
	}
	return b.String() + strings.TrimRight(line, " ") + "\n"
}
