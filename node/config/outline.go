package config

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	// This is the only part of go-toml that reports the line of a key, which origins need. Its API
	// may change in a new version of the module, which this package's tests would detect.
	"github.com/pelletier/go-toml/v2/unstable"
)

// A statement is a table header or a key with its value, and its position in a file.
type statement struct {
	header     bool
	table      string // the table that the header opens, or that the key is in
	key        string // as written, so it may be dotted; empty for a header
	start, end int    // byte offsets: of the key and its value, or of the header's first name
	value      value  // for a header, the table that it opens
}

// A value is a TOML value, and its position in a file.
type value struct {
	kind  unstable.Kind
	start int     // byte offset of a string, an inline table or the first name of a header
	text  string  // the contents of a string, or another scalar as it is written
	items []value // of a list
	keys  outline // of a table
}

// path returns the full dotted name of a key.
func (s statement) path() string { return strings.TrimPrefix(s.table+"."+s.key, ".") }

// An outline lists the statements of a file in order, up to the first syntax error.
type outline []statement

// outlineOf returns the statements in data, up to the first syntax error.
func outlineOf(data []byte) (o outline) {
	var p unstable.Parser
	p.Reset(data)
	header := -1 // the index of the latest header
	for p.NextExpression() {
		s := statementOf(p.Expression())
		if s.header {
			header = len(o)
		} else if header >= 0 {
			s.table = o[header].table
			o[header].value.keys = append(o[header].value.keys, s)
		}
		o = append(o, s)
	}
	return o
}

// statementOf copies a header, or a key with its value, out of the parser, which reuses its nodes.
func statementOf(node *unstable.Node) statement {
	key := node.Key()
	key.Next() // every key has a part
	first := key.Node().Raw
	start := int(first.Offset)

	if node.Kind == unstable.KeyValue {
		return statement{key: keyPath(node), start: start, end: int(node.Raw.Offset + node.Raw.Length), value: valueOf(node.Value())}
	}
	return statement{header: true, table: keyPath(node), start: start, end: start + int(first.Length), value: value{kind: node.Kind, start: start}}
}

func valueOf(node *unstable.Node) value {
	v := value{kind: node.Kind, start: int(node.Raw.Offset), text: string(node.Data)}
	for children := node.Children(); children.Next(); {
		if node.Kind == unstable.InlineTable {
			v.keys = append(v.keys, statementOf(children.Node()))
		} else {
			v.items = append(v.items, valueOf(children.Node()))
		}
	}
	return v
}

// keyPath joins the parts of a key with dots. It quotes a part that itself contains a dot.
func keyPath(node *unstable.Node) string {
	var parts []string
	for key := node.Key(); key.Next(); {
		part := string(key.Node().Data)
		if strings.Contains(part, ".") {
			part = fmt.Sprintf("%q", part)
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, ".")
}

// texts returns the scalars in v, and whether v has the TOML type that t requires.
func (v value) texts(t Type) (texts []string, ok bool) {
	switch {
	case t == Switch:
		return []string{v.text}, v.kind == unstable.Bool
	case t == Number:
		return []string{v.text}, v.kind == unstable.Integer
	case !t.isStrings():
		return []string{v.text}, v.kind == unstable.String
	}

	for _, item := range v.items {
		if item.kind != unstable.String {
			return nil, false
		}
		texts = append(texts, item.text)
	}
	return texts, v.kind == unstable.Array
}

// typeName describes the TOML type of v.
func (v value) typeName() string {
	switch v.kind {
	case unstable.String:
		return "a string"
	case unstable.Integer:
		return "an integer"
	case unstable.Float:
		return "a float"
	case unstable.Bool:
		return "a boolean"
	case unstable.Array:
		return "a list"
	case unstable.Table, unstable.InlineTable:
		return "a table"
	case unstable.ArrayTable:
		return "a list of tables"
	default:
		return "a date or time"
	}
}

func (o outline) find(match func(statement) bool) (statement, bool) {
	if i := slices.IndexFunc(o, match); i >= 0 {
		return o[i], true
	}
	return statement{}, false
}

// key returns the statement with exactly the given key.
func (o outline) key(name string) (statement, bool) {
	return o.find(func(s statement) bool { return s.key == name })
}

// header returns the header of a table, or the first header if table is empty.
func (o outline) header(table string) (statement, bool) {
	return o.find(func(s statement) bool { return s.header && (table == "" || s.table == table) })
}

// lineAt returns the number of the line that contains offset, starting at 1.
func lineAt(data []byte, offset int) int { return 1 + bytes.Count(data[:offset], []byte("\n")) }

// columnAt returns the byte column of offset, starting at 1.
func columnAt(data []byte, offset int) int { return 1 + offset - lineStart(data, offset) }

// lineStart returns the offset of the line that contains offset.
func lineStart(data []byte, offset int) int { return bytes.LastIndexByte(data[:offset], '\n') + 1 }

// nextLine returns the offset of the line after the one that contains offset. Data must end with a
// newline.
func nextLine(data []byte, offset int) int { return offset + bytes.IndexByte(data[offset:], '\n') + 1 }
