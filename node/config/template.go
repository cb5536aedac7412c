package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/node/internal/lists"
)

const templateHead = `# Settings of this g2g node. Flags and environment variables override them.
#
#   g2g help config            describes every setting
#   g2g config set KEY VALUE   changes a setting and applies it
#   g2g reload                 applies the changes that you make in an editor
#
# Commented-out settings show their defaults.
`

// commonSettings are the settings that a generated file shows even if they have their defaults.
var commonSettings = []struct {
	comment string
	paths   []string
}{
	{`Addresses that always lead to a member, such as ["mesh.example:7401"].`, []string{"services"}},
	{`Labels for selecting this node, such as ["zone=eu", "tier=web"].`, []string{"tags"}},
	{"Where to listen for members, and for nodes that join.", []string{"gossip.listen", "register.listen"}},
	{"Where peers should dial this node, if not at the host's own addresses.", []string{"gossip.advertise"}},
	{`Where to serve metrics and health checks, such as "127.0.0.1:7403".`, []string{"monitor.listen"}},
	{"Logging and other settings.", []string{"log.level", "log.format"}},
}

const templateTables = `
# Tables must come after all the settings. "g2g route add" and "g2g forward add"
# write their own. To limit a table to some members, set allow = ["role:web"].
# To run a program when a member fails or leaves, add:
#   [[on]]
#   event = ["dead", "left"]
#   run = ["/etc/g2g/balancer.sh"]
`

// Template returns a commented configuration file for c. Parsing the file and applying the result
// to [Default] reproduces c.
//
// The file always sets the node's name, so that renaming the host does not rename the node. Any
// other setting that has its default value is commented out or omitted, so that later versions of
// g2g can change the default.
func Template(c Config) []byte {
	// The file has dotted keys instead of [table] headers. A line then means the same anywhere above
	// the first table.
	var b strings.Builder
	b.WriteString(templateHead + "\nname = " + tomlString(c.Name) + "\n")

	defaults, written := Default(), []string{"name"}
	for _, group := range commonSettings {
		b.WriteString("\n# " + group.comment + "\n")
		for _, path := range group.paths {
			k, _ := lookUp(path)
			if slices.Equal(k.texts(c), k.texts(defaults)) {
				b.WriteString("#")
			}
			b.WriteString(k.line(c))
		}
		written = append(written, group.paths...)
	}

	tables := templateTables
	for _, k := range table {
		switch {
		case k.isTables():
			for _, keys := range k.tables(c) {
				tables += "\n" + k.table(keys)
			}
		case !slices.Contains(written, k.Path) && !slices.Equal(k.texts(c), k.texts(defaults)):
			b.WriteString(k.line(c))
		}
	}
	return []byte(b.String() + tables)
}

// line formats the value of k in c as a statement with a dotted key.
func (k Key) line(c Config) string {
	return k.preferred().Path + " = " + k.Type.literal(k.texts(c)) + "\n"
}

// tables returns the lines of each table of k in c.
func (k Key) tables(c Config) [][]tableLine {
	if k.Type == Handlers {
		return lists.Map(c.On, func(h Handler) []tableLine { return linesOf(h.keys()) })
	}
	kind := RuleKind(k.Path)
	return lists.Map(c.Rules(kind), kind.lines)
}

// A tableLine is one line of a table: a key and its value in TOML.
type tableLine struct{ name, text string }

// linesOf returns the lines of a table: the required keys, and the others that are set.
func linesOf(keys []tableKey) (lines []tableLine) {
	for i, key := range keys {
		if texts, isSet := key.get(); isSet || i < requiredKeys {
			lines = append(lines, tableLine{key.name, key.valueType().literal(texts)})
		}
	}
	return lines
}

// lines returns the lines of the table for p. They include an option that only the other kind of rule has, so that
// the table is refused like the rule.
func (kind RuleKind) lines(p Rule) []tableLine {
	return linesOf(append(p.keys(kind)[:requiredKeys], p.options()...))
}

// table formats one [[table]] of k with the given lines.
func (k Key) table(keys []tableLine) string {
	text := "[[" + k.Path + "]]\n"
	for _, key := range keys {
		text += key.name + " = " + key.text + "\n"
	}
	return text
}

// splitPath splits "gossip.listen" into table and key. The table is "" for a top-level key.
func splitPath(path string) (name, key string) {
	if name, key, ok := strings.Cut(path, "."); ok {
		return name, key
	}
	return "", path
}

// literal formats texts as a TOML value of type t.
func (t Type) literal(texts []string) string {
	switch {
	case t == Switch, t == Number:
		return strings.Join(texts, "")
	case t.isStrings():
		return "[" + strings.Join(lists.Map(texts, tomlString), ", ") + "]"
	}
	return tomlString(strings.Join(texts, ""))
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
