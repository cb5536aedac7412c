package config

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2/unstable"
)

// A statement is a table header or a key with its value, and its position in a file.
type statement struct {
	header     bool
	table      string // the table that the header opens, or that the key is in
	key        string // as written, so it may be dotted; empty for a header
	start, end int    // byte offsets: of the key and its value, or of the header's first name
}

// path returns the full dotted name of a key.
func (s statement) path() string { return strings.TrimPrefix(s.table+"."+s.key, ".") }

// An outline lists the statements of a file in order, up to the first syntax error.
type outline []statement

// outlineOf returns the statements in data, up to the first syntax error.
func outlineOf(data []byte) (o outline) {
	var p unstable.Parser
	p.Reset(data)
	table := ""
	for p.NextExpression() {
		node := p.Expression()
		s := statement{header: node.Kind != unstable.KeyValue}
		raw := node.Raw
		if s.header {
			table = keyPath(node)
			name := node.Key()
			name.Next()
			raw = name.Node().Raw
		} else {
			s.key = keyPath(node)
		}
		s.table = table
		s.start = int(raw.Offset)
		s.end = int(raw.Offset + raw.Length)
		o = append(o, s)
	}
	return o
}

func (o outline) find(match func(statement) bool) (statement, bool) {
	if i := slices.IndexFunc(o, match); i >= 0 {
		return o[i], true
	}
	return statement{}, false
}

// header returns the header of a table, or the first header if table is empty.
func (o outline) header(table string) (statement, bool) {
	return o.find(func(s statement) bool { return s.header && (table == "" || s.table == table) })
}

// misplaced returns an error for the first setting that is written with its full name where TOML
// does not allow that: inside a table, or above the header of its own table. This is what happens
// when a line such as log.level = "debug" is pasted into a file that has tables.
func misplaced(data []byte, file string) error {
	o := outlineOf(data)
	for _, s := range o {
		k, known := lookUp(s.key)
		_, tableIsSetting := lookUp(s.table)
		inUnknownTable := s.table != "" && !tableIsSetting && !isTable(s.table)
		if !known || k.isTables() || inUnknownTable {
			continue
		}

		table, key := splitPath(k.Path)
		ownHeader, hasHeader := o.header(table)
		var fix string
		switch {
		case table != "" && hasHeader:
			fix = fmt.Sprintf("write it as %s = ... under [%s] on line %d", key, table, lineAt(data, ownHeader.start))
		case s.table != "":
			first, _ := o.header("")
			fix = fmt.Sprintf("move it above the first table, which starts on line %d", lineAt(data, first.start))
		default:
			continue
		}

		return fmt.Errorf("%s:%d:%d: %s cannot be set here; %s, or delete this line and run g2g config set %s VALUE",
			file, lineAt(data, s.start), s.start-lineStart(data, s.start)+1, k.Path, fix, k.Path)
	}
	return nil
}

// lineAt returns the number of the line that contains offset, starting at 1.
func lineAt(data []byte, offset int) int { return 1 + bytes.Count(data[:offset], []byte("\n")) }

// lineStart returns the offset of the line that contains offset.
func lineStart(data []byte, offset int) int { return bytes.LastIndexByte(data[:offset], '\n') + 1 }

// nextLine returns the offset of the line after the one that contains offset. Data must end with a
// newline.
func nextLine(data []byte, offset int) int { return offset + bytes.IndexByte(data[offset:], '\n') + 1 }
