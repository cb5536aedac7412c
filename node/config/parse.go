package config

import (
	"errors"
	"fmt"
	"strings"

	"github.com/pelletier/go-toml/v2"
	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/g2g-net/g2g/node/naming"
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
	o := outlineOf(data)
	if err := misplaced(data, o, file); err != nil {
		return Layer{}, []error{err}
	}

	// An outline ends silently at a syntax error, and does not detect duplicate keys.
	var whole map[string]any
	if err := toml.Unmarshal(data, &whole); err != nil {
		return Layer{}, []error{syntaxError(data, file, err)}
	}

	d := decoder{file: file, data: data}
	d.document(o)
	return d.layer, d.errs
}

func errTooLarge(file string) error {
	return fmt.Errorf("%s: file is larger than %d bytes", file, MaxFileSize)
}

// A decoder stores the statements of a file in a Layer as typed values, and collects the errors.
//
// It looks up each key by its exact name. go-toml's decoder for structs cannot take its place, because that ignores
// the case of keys: Allow = ["*"] would override allow = []. It also stops at the first value of a wrong type, and
// does not report the lines of valid keys.
type decoder struct {
	file  string
	data  []byte
	layer Layer
	errs  []error
}

// document decodes the keys above the first header, and then each table with its keys.
func (d *decoder) document(o outline) {
	belowHeader := false
	for _, s := range o {
		if s.header {
			belowHeader = true
			d.statement(s.table, s)
		} else if !belowHeader {
			d.statement(s.key, s)
		}
	}
}

// statement decodes a key or a table with the given full name. The keys of an invalid table are not reported.
func (d *decoder) statement(path string, s statement) {
	k, known := lookUp(path)
	switch kind := s.value.kind; {
	case isTable(path) && (kind == unstable.Table || kind == unstable.InlineTable):
		for _, key := range s.value.keys {
			d.statement(path+"."+key.key, key)
		}
	case k.isTables() && kind == unstable.ArrayTable:
		d.tables(k, s, []value{s.value})
	case k.isTables() && kind == unstable.Array:
		d.tables(k, s, s.value.items)
	case known && !k.isTables():
		d.setting(k, s)
	default:
		d.refuse(path, s)
	}
}

// setting decodes a scalar or a list of strings.
func (d *decoder) setting(k Key, s statement) {
	texts, ok := s.value.texts(k.Type)
	if !ok {
		d.refuse(k.Path, s)
		return
	}

	from := source{origin: d.origin(s.start), places: map[place]string{}}
	for i, item := range s.value.items[:min(len(s.value.items), k.most)] {
		from.places[place{entry: i}] = d.origin(item.start)
	}
	if err := d.layer.set(k, texts, from); err != nil {
		d.fail(s.start, err.Error())
	}
}

// tables appends the rules or handlers in the statement s to the list k.
func (d *decoder) tables(k Key, s statement, tables []value) {
	if _, ok := d.layer.settings[k.Path]; !ok {
		d.layer.record(k, source{origin: d.origin(s.start), places: map[place]string{}})
	}
	places := d.layer.settings[k.Path].places

	for _, t := range tables {
		if t.kind != unstable.ArrayTable && t.kind != unstable.InlineTable {
			d.refuse(k.Path, s)
			return
		}
		entry, ok := d.appendTable(k, t)
		if !ok {
			continue
		}

		// Validation comes later, and reports an invalid table at the key that is wrong.
		places[place{entry: entry}] = d.origin(t.start)
		for _, key := range t.keys {
			places[place{entry, key.key}] = d.origin(key.start)
		}
	}
}

// appendTable decodes one rule or handler, and returns its index in the list k.
func (d *decoder) appendTable(k Key, t value) (entry int, ok bool) {
	if k.Type == Handlers {
		h := Handler{Timeout: handlerTimeout}
		if !d.fill(k, h.keys(), t) {
			return 0, false
		}
		d.layer.values.On = append(d.layer.values.On, h)
		return len(d.layer.values.On) - 1, true
	}

	var p Rule
	if !d.fill(k, p.keys(RuleKind(k.Path)), t) {
		return 0, false
	}
	local, written := t.keys.key(localKey)
	if written && p.alwaysLocal() {
		d.fail(local.start, p.localDoesNotApply())
		return 0, false
	}
	rules := k.field(&d.layer.values).(*[]Rule)
	*rules = append(*rules, p)
	return len(*rules) - 1, true
}

// fill sets the fields of keys from a table of the list k, and reports whether it found no error.
func (d *decoder) fill(k Key, keys []tableKey, t value) bool {
	errorsBefore := len(d.errs)
	wellFormed := true
	for _, s := range t.keys {
		path := k.Path + "." + s.key
		key := findKey(keys, s.key)
		texts, typed := s.value.texts(key.valueType())
		switch {
		case key.field == nil:
			wellFormed = false
			d.fail(s.start, unknownKey(path, k.tablePaths()))
		case !typed:
			wellFormed = false
			d.fail(s.start, wrongType(path, s.value.typeName(), key.expected()))
		default:
			if err := key.set(texts); err != nil {
				d.fail(s.start, err.Error())
			}
		}
	}
	if !wellFormed {
		return false // a misspelled key would also be reported as missing
	}

	for _, key := range keys[:requiredKeys] {
		if _, ok := t.keys.key(key.name); !ok {
			d.fail(t.start, fmt.Sprintf("%s: missing key %q; expected %s", k.Path, key.name, k.expected()))
			break
		}
	}
	return len(d.errs) == errorsBefore
}

// refuse reports a statement whose key is unknown, or whose value has the wrong type.
func (d *decoder) refuse(path string, s statement) {
	for _, k := range spellings {
		switch {
		case k.Path == path:
			d.fail(s.start, wrongType(path, s.value.typeName(), k.expected()))
			return
		case strings.HasPrefix(path, k.Path+"."):
			d.fail(s.start, wrongType(k.Path, "a table", k.expected()))
			return
		}
	}
	if isTable(path) {
		d.fail(s.start, wrongType(path, s.value.typeName(), "a table"))
		return
	}
	d.fail(s.start, unknownKey(path, paths()))
}

// fail records an error at a byte offset.
func (d *decoder) fail(offset int, message string) {
	d.errs = append(d.errs, fmt.Errorf("%s:%d:%d: %s", d.file, lineAt(d.data, offset), columnAt(d.data, offset), message))
}

func (d *decoder) origin(offset int) string {
	return fmt.Sprintf("file %s:%d", d.file, lineAt(d.data, offset))
}

func unknownKey(path string, known []string) string {
	return "unknown key " + quoted(path) + suggestion(path, known)
}

func wrongType(path, found, expected string) string {
	return fmt.Sprintf("%s: found %s; expected %s", path, found, expected)
}

// expected describes the TOML type that k requires.
func (k Key) expected() string {
	switch k.Type {
	case Address:
		return `a string such as "127.0.0.1:7401"`
	case Addresses:
		return `a list of strings such as ["192.0.2.1:7401"]`
	case Rules, Handlers:
		keys := k.tableKeys()
		return fmt.Sprintf("[[%s]] tables, each with %s and %s", k.Path, keys[0].name, keys[1].name)
	case Duration:
		return `a string such as "10s"`
	case Number:
		return "a number, without quotes"
	case Tags:
		return `a list of strings such as ["zone=eu"]`
	case Members:
		return `a list of strings such as ["auto"]`
	case stringList:
		return `a list of strings such as ["..."]`
	case Amount:
		return `a string such as "256KiB"`
	case Switch:
		return "true or false, without quotes"
	default:
		return "a string"
	}
}

// suggestion returns a suffix for an error that names the known word closest to word. It returns ""
// if none is close, or if several are equally close.
func suggestion(word string, known []string) string {
	best, nearest := "", 3 // more than two typos make it a different word
	for _, candidate := range known {
		d := naming.EditDistance(word, candidate)
		if strings.HasSuffix(candidate, "."+word) {
			d = 1 // the right key outside its table
		}
		switch {
		case d < nearest && d < len(candidate): // they have something in common
			best, nearest = candidate, d
		case d == nearest: // a tie
			best = ""
		}
	}
	if best == "" {
		return ""
	}
	return fmt.Sprintf(", did you mean %q?", best)
}
