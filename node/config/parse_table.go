package config

import (
	"fmt"
	"slices"
	"time"

	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/g2g-net/g2g/node/internal/lists"
)

// An entry is a [[route]], [[forward]] or [[on]] whose keys are being read.
type entry struct {
	key          Key
	line, column int
	values       map[string][]string       // by key
	positions    map[string]unstable.Range // of each key
	wrong        bool
}

// first returns the value of a string key, or "".
func (e *entry) first(name string) string {
	if len(e.values[name]) == 0 {
		return ""
	}
	return e.values[name][0]
}

// isTables reports whether k is a list of tables.
func (k Key) isTables() bool { return len(k.required) > 0 }

// tableKeys returns the full names of the keys in each table of k.
func (k Key) tableKeys() []string {
	return lists.Map(slices.Concat(k.required, k.optional), func(name string) string { return k.Path + "." + name })
}

// begin opens an entry at the position of node.
func (w *walk) begin(k Key, node *unstable.Node) {
	line, column := w.position(node)
	w.open = &entry{key: k, line: line, column: column, values: map[string][]string{}, positions: map[string]unstable.Range{}}
}

// entryKey reads one key of the open entry.
func (w *walk) entryKey(node *unstable.Node) {
	e := w.open
	name := keyPath(node)
	value := node.Value()
	path := e.key.Path + "." + name
	if !slices.Contains(e.key.tableKeys(), path) {
		w.fail(node, "unknown key "+quoted(path)+suggestion(path, e.key.tableKeys()))
		e.wrong = true
		return
	}

	valueType, expected := tableKeyType(name)
	texts, _, typed := w.stringsOf(valueType, value)
	if !typed {
		w.fail(node, fmt.Sprintf("%s: found %s; expected %s", path, kindName(value.Kind), expected))
		e.wrong = true
		return
	}
	e.values[name] = texts

	key := node.Key()
	key.Next()
	e.positions[name] = key.Node().Raw
}

// tableKeyType returns a Key with the type of a key within a table, and a description of that type.
func tableKeyType(name string) (valueType Key, expected string) {
	switch {
	case slices.Contains(listKeys, name):
		return Key{Type: Tags, most: 1}, `a list of strings such as ["..."]` // Tags stands for any list of strings
	case slices.Contains(switchKeys, name):
		return Key{Type: Switch}, "true or false, without quotes"
	case name == "backend", name == "listen":
		return Key{Type: Text}, `a string such as "127.0.0.1:9000"`
	}
	return Key{Type: Text}, "a string"
}

// end closes the open entry, if any.
func (w *walk) end() {
	e := w.open
	w.open = nil
	if e == nil || e.wrong {
		return
	}
	for _, name := range e.key.required {
		if _, ok := e.values[name]; !ok {
			w.failAt(e.line, e.column, fmt.Sprintf("%s: missing key %q; expected %s", e.key.Path, name, e.key.kind()))
			return
		}
	}

	// An invalid table is reported at the key that is wrong, rather than at its header.
	line, column := e.line, e.column
	if position, ok := e.positions[e.invalidKey()]; ok {
		start := w.parser.Shape(position).Start
		line, column = start.Line, start.Column
	}

	text, err := e.text()
	if err != nil {
		w.failAt(line, column, err.Error())
		return
	}

	l := w.list(e.key, e.line)
	l.texts = append(l.texts, text)
	l.entries = append(l.entries, w.origin(line))
}

// text returns the entry in environment variable syntax.
func (e *entry) text() (string, error) {
	if e.key.Type != Handlers {
		// The second required key holds the address: "backend" in a route, and "listen" in a forward.
		p := Rule{Service: e.first(serviceKey), Address: e.first(e.key.required[1])}
		var options []option
		for _, name := range e.key.optional {
			if values, ok := e.values[name]; ok {
				options = append(options, option{name, values})
			}
		}
		if err := p.setOptions(options); err != nil {
			return "", err
		}
		return p.text(), nil
	}

	h := Handler{Event: e.values[eventKey], Run: e.values[runKey], From: e.values[fromKey], Timeout: handlerTimeout}
	h.FailureOutput = e.first(failureOutputKey) == "true"
	// An empty list must stay distinct from an absent one, because it allows no one.
	if _, ok := e.values[fromKey]; ok && h.From == nil {
		h.From = []string{}
	}
	if entries, ok := e.values[allowKey]; ok {
		h.Allow = Allow(entries...)
	}

	if text, ok := e.values[timeoutKey]; ok {
		var err error
		if h.Timeout, err = time.ParseDuration(text[0]); err != nil {
			return "", fmt.Errorf("on.timeout = %s: invalid duration; expected a value such as \"30s\"", quoted(text[0]))
		}
	}
	return h.text(), nil
}

// list returns the setting that collects the tables of k. line is that of the first table.
func (w *walk) list(k Key, line int) *setting {
	if w.lists == nil {
		w.lists = make(map[string]*setting)
	}
	if w.lists[k.Path] == nil {
		w.lists[k.Path] = &setting{origin: w.origin(line)}
	}
	return w.lists[k.Path]
}

// inline reads a list of inline tables.
func (w *walk) inline(k Key, node, value *unstable.Node) {
	line, _ := w.position(node)
	w.list(k, line)
	for entries := value.Children(); entries.Next(); {
		entry := entries.Node()
		if entry.Kind == unstable.Comment {
			continue
		}
		if entry.Kind != unstable.InlineTable {
			w.refuse(node, k.Path, kindName(value.Kind))
			return
		}
		w.begin(k, node)
		w.open.line = w.parser.Shape(entry.Raw).Start.Line
		for keys := entry.Children(); keys.Next(); {
			w.entryKey(keys.Node())
		}
		w.end()
	}
}

// storeLists stores the collected tables in the layer.
func (w *walk) storeLists() {
	for _, k := range table {
		if l, ok := w.lists[k.Path]; ok {
			_ = w.layer.set(k, *l) // cannot fail: the texts were generated from parsed tables
		}
	}
}
