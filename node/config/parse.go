package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/pelletier/go-toml/v2"
	// This is the only part of go-toml that reports the line of a key, which origins need. Its API
	// may change in a new version of the module, which this package's tests would detect.
	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/text"
)

// MaxFileSize is the maximum size of a configuration file, in bytes.
const MaxFileSize = 64 << 10

// Parse parses the contents of a configuration file. The file name is used only in errors and
// origins. If there are unknown keys or values of the wrong type, Parse returns an empty Layer and
// an error that lists them as "file:line:column: message".
//
// Parse does not validate the values, because another layer may override them. Call
// [Config.Validate] after applying all layers.
func Parse(data []byte, file string) (Layer, error) {
	layer, errs := parse(data, file)
	if len(errs) > 0 {
		return Layer{}, errors.Join(truncateErrors(errs)...)
	}
	return layer, nil
}

// parse is like Parse, but returns the valid settings along with the errors.
func parse(data []byte, file string) (Layer, []error) {
	if len(data) > MaxFileSize {
		return Layer{}, []error{errTooLarge(file)}
	}
	data = text.Plain(data)
	if err := misplaced(data, file); err != nil {
		return Layer{}, []error{err}
	}
	// The full decoder rejects invalid TOML, including duplicate keys. The walk below checks only
	// the syntax.
	var whole map[string]any
	if err := toml.Unmarshal(data, &whole); err != nil {
		return Layer{}, []error{syntaxError(data, file, err)}
	}
	w := walk{file: file}
	w.parser.Reset(data)
	w.document()
	if err := w.parser.Error(); err != nil {
		return Layer{}, []error{fmt.Errorf("%s: %w", file, err)}
	}
	return w.layer, w.errs
}

func errTooLarge(file string) error {
	return fmt.Errorf("%s: file is larger than %d bytes", file, MaxFileSize)
}

// syntaxError formats an error of the TOML parser, with its line and column if they are known.
func syntaxError(data []byte, file string, err error) error {
	text := base.TOMLMessage(err)
	var at *toml.DecodeError
	if !errors.As(err, &at) {
		return fmt.Errorf("%s: %s", file, printable(text))
	}
	line, column := at.Position()
	if lines := bytes.Split(data, []byte("\n")); line <= len(lines) && column <= len(lines[line-1]) {
		before := bytes.Join(lines[:line-1], []byte("\n"))
		text = explainSyntax(text, before, lines[line-1], column)
	}
	return fmt.Errorf("%s:%d:%d: %s", file, line, column, printable(text))
}

// explainSyntax improves a message of the TOML parser about a column of a line. The argument before holds the lines
// above it.
func explainSyntax(message string, before, line []byte, column int) string {
	rest := line[column-1:]
	named := nameCharacter(message, rest)
	if cause := characterCause(rest); cause != "" {
		return named + "; " + cause
	}

	// A non-ASCII character may look like a valid one, so its name must stay.
	if named != message {
		return named
	}
	return cmp.Or(lineCause(before, string(line)), message)
}

// printable quotes a message of the TOML parser, which repeats keys as they are, if it is too long
// or unfit for a terminal.
func printable(message string) string {
	if len(message) > maxQuoted || strings.ContainsFunc(message, func(r rune) bool { return !strconv.IsPrint(r) || r == utf8.RuneError }) {
		return quoted(message)
	}
	return message
}

// nameCharacter makes a message of the TOML parser name the non-ASCII character at the start of rest.
// The parser names only the character's first byte, as if that were a code point, or nothing at all.
func nameCharacter(message string, rest []byte) string {
	if len(rest) > 1 && (rest[0] == '\\' || rest[0] == ']') { // the start of an invalid escape or an incomplete ]]
		rest = rest[1:]
	}
	if rest[0] < utf8.RuneSelf {
		return message
	}
	r, size := utf8.DecodeRune(rest)
	name := fmt.Sprintf("%#U", r)
	if size == 1 {
		name = fmt.Sprintf("0x%02X (not UTF-8)", rest[0])
	}
	if renamed, ok := base.RenameTOMLByte(message, rest[0], name); ok {
		return renamed
	}
	return message + "; found " + name
}

// A walk builds a Layer in one pass over a document's expressions.
type walk struct {
	file   string
	parser unstable.Parser
	layer  Layer
	errs   []error
	open   *entry              // the [[route]], [[forward]] or [[on]] that is being read
	lists  map[string]*setting // by key path
}

// document reads all expressions of the file into w.layer, and collects the errors in w.errs.
func (w *walk) document() {
	prefix := "" // of the keys' paths: their table's name and a dot
	skip := false
	for w.parser.NextExpression() {
		node := w.parser.Expression()
		switch node.Kind {
		case unstable.Table, unstable.ArrayTable:
			w.end()
			var name string
			name, skip = w.header(node)
			prefix = name + "."
		case unstable.KeyValue:
			switch {
			case skip:
			case w.open != nil:
				w.entryKey(node)
			default:
				w.keyValue(prefix, node)
			}
		}
	}
	w.end()
	w.storeLists()
}

// header checks a "[name]" line. The keys below an invalid header are skipped, so that only the
// header is reported.
func (w *walk) header(node *unstable.Node) (name string, skip bool) {
	name = keyPath(node)
	if k, ok := lookUp(name); ok && k.isTables() && node.Kind == unstable.ArrayTable {
		w.begin(k, node)
		return name, false
	}
	found := "a table"
	if node.Kind == unstable.ArrayTable {
		found = "a list of tables"
	}
	if !isTable(name) || node.Kind == unstable.ArrayTable {
		w.refuse(node, name, found)
		return name, true
	}
	return name, false
}

// keyValue checks and stores a "key = value" line in the table with the given prefix.
func (w *walk) keyValue(prefix string, node *unstable.Node) {
	path := prefix + keyPath(node)
	value := node.Value()
	if isTable(path) && value.Kind == unstable.InlineTable {
		entries := value.Children()
		for entries.Next() {
			w.keyValue(path+".", entries.Node())
		}
		return
	}
	k, ok := lookUp(path)
	if ok && k.isTables() && value.Kind == unstable.Array {
		w.inline(k, node, value)
		return
	}
	texts, entries, typed := w.stringsOf(k, value)
	if !ok || !typed {
		w.refuse(node, path, kindName(value.Kind))
		return
	}
	line, _ := w.position(node)
	if err := w.layer.set(k, setting{texts: texts, origin: w.origin(line), entries: entries}); err != nil {
		w.fail(node, err.Error())
	}
}

// refuse reports a key that is unknown or whose value has the wrong type.
func (w *walk) refuse(node *unstable.Node, path, found string) {
	for _, k := range spellings {
		switch {
		case k.Path == path:
			w.fail(node, fmt.Sprintf("%s: found %s; expected %s", path, found, k.kind()))
			return
		case strings.HasPrefix(path, k.Path+"."):
			w.fail(node, fmt.Sprintf("%s: found a table; expected %s", k.Path, k.kind()))
			return
		}
	}
	if isTable(path) {
		w.fail(node, fmt.Sprintf("%s: found %s; expected a table", path, found))
		return
	}
	w.fail(node, "unknown key "+quoted(path)+suggestion(path, paths()))
}

// kind describes the TOML type that k requires.
func (k Key) kind() string {
	switch k.Type {
	case Address:
		return `a string such as "127.0.0.1:7401"`
	case Addresses:
		return `a list of strings such as ["192.0.2.1:7401"]`
	case Rules, Handlers:
		return fmt.Sprintf("[[%s]] tables, each with %s", k.Path, strings.Join(k.required, " and "))
	case Duration:
		return `a string such as "10s"`
	case Number:
		return "a number, without quotes"
	case Tags:
		return `a list of strings such as ["zone=eu"]`
	case Members:
		return `a list of strings such as ["auto"]`
	case Amount:
		return `a string such as "256KiB"`
	case Switch:
		return "true or false, without quotes"
	default:
		return "a string"
	}
}

// fail records an error at the position of node's key.
func (w *walk) fail(node *unstable.Node, text string) {
	if len(w.errs) >= maxErrors {
		w.errs = append(w.errs, errOmitted) // never displayed, and finding a line costs a pass over the file
		return
	}
	line, column := w.position(node)
	w.failAt(line, column, text)
}

func (w *walk) failAt(line, column int, text string) {
	w.errs = append(w.errs, fmt.Errorf("%s:%d:%d: %s", w.file, line, column, text))
}

// errOmitted is a placeholder for an error that is counted but not listed.
var errOmitted = errors.New("too many errors")

// position returns the line and byte column at which node's key begins, both starting at 1.
func (w *walk) position(node *unstable.Node) (line, column int) {
	key := node.Key()
	key.Next() // every key has a part
	start := w.parser.Shape(key.Node().Raw).Start
	return start.Line, start.Column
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

func (w *walk) origin(line int) string { return fmt.Sprintf("file %s:%d", w.file, line) }

// stringsOf returns the strings in a value and, for a list, their origins. typed is false if the
// value has the wrong type for k.
func (w *walk) stringsOf(k Key, value *unstable.Node) (list, origins []string, typed bool) {
	if k.Type == Switch {
		return []string{string(value.Data)}, nil, value.Kind == unstable.Bool
	}
	if k.Type == Number {
		return []string{string(value.Data)}, nil, value.Kind == unstable.Integer
	}
	if !k.isList() {
		return []string{string(value.Data)}, nil, value.Kind == unstable.String
	}
	if value.Kind != unstable.Array || k.isTables() {
		return nil, nil, false
	}

	for entries := value.Children(); entries.Next(); {
		if entries.Node().Kind == unstable.Comment {
			continue
		}
		if entries.Node().Kind != unstable.String {
			return nil, nil, false
		}
		list = append(list, string(entries.Node().Data))
		if len(list) <= k.most { // finding a line costs a pass over the file
			origins = append(origins, w.origin(w.parser.Shape(entries.Node().Raw).Start.Line))
		}
	}
	return list, origins, true
}

func kindName(kind unstable.Kind) string {
	switch kind {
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
	case unstable.InlineTable:
		return "a table"
	default:
		return "a date or time"
	}
}
