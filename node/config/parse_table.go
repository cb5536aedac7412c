package config

import (
	"fmt"
	"slices"
	"time"

	"github.com/pelletier/go-toml/v2/unstable"
)

// An entry is a [[route]], [[forward]] or [[on]] whose keys are being read.
type entry struct {
	key          Key
	line, column int
	values       map[string][]string // by key
	wrong        bool
}

// first is the value of a key that is a string, or empty.
func (e *entry) first(name string) string {
	if len(e.values[name]) == 0 {
		return ""
	}
	return e.values[name][0]
}

// isTables tells whether the values of k are tables with keys of their own.
func (k Key) isTables() bool { return len(k.needs) > 0 }

// within are the keys of each table of k, with its own.
func (k Key) within() (keys []string) {
	for _, name := range slices.Concat(k.needs, k.may) {
		keys = append(keys, k.Path+"."+name)
	}
	return keys
}

// begin opens an entry at a node's place.
func (w *walk) begin(k Key, node *unstable.Node) {
	line, column := w.position(node)
	w.open = &entry{key: k, line: line, column: column, values: map[string][]string{}}
}

// within takes one key of the entry that is open.
func (w *walk) within(node *unstable.Node) {
	e, name, value := w.open, keyPath(node), node.Value()
	path := e.key.Path + "." + name
	if !slices.Contains(e.key.within(), path) {
		w.fail(node, "unknown key "+quoted(path)+suggestion(path, e.key.within()))
		e.wrong = true
		return
	}
	what, wanted := Key{Type: Text}, "a string"
	if slices.Contains(listKeys, name) {
		what, wanted = Key{Type: Tags, most: 1}, `a list of strings such as ["..."]`
	}
	if slices.Contains(switchKeys, name) {
		what, wanted = Key{Type: Switch}, "true or false, without quotes"
	}
	texts, _, typed := w.stringsOf(what, value)
	if !typed {
		w.fail(node, fmt.Sprintf("%s: found %s; expected %s", path, kindName(value.Kind), wanted))
		e.wrong = true
		return
	}
	e.values[name] = texts
}

// end closes the entry that is open, if one is.
func (w *walk) end() {
	e := w.open
	w.open = nil
	if e == nil || e.wrong {
		return
	}
	for _, name := range e.key.needs {
		if _, ok := e.values[name]; !ok {
			w.failAt(e.line, e.column, fmt.Sprintf("%s: missing key %q; expected %s", e.key.Path, name, e.key.kind()))
			return
		}
	}
	text, err := e.text()
	if err != nil {
		w.failAt(e.line, e.column, err.Error())
		return
	}
	l := w.list(e.key, e.line)
	l.texts, l.entries = append(l.texts, text), append(l.entries, w.origin(e.line))
}

// text is the entry as the environment has it.
func (e *entry) text() (string, error) {
	if e.key.Type != Handlers {
		p := Passage{Service: e.first(serviceKey), Address: e.first(e.key.needs[1])}
		for _, name := range e.key.may {
			if values, ok := e.values[name]; ok {
				if err := p.setOption(option{name, values}); err != nil {
					return "", err
				}
			}
		}
		return p.text(), nil
	}
	h := Handler{Event: e.values[eventKey], Run: e.values[runKey], From: e.values[fromKey], Timeout: handlerTimeout}
	if _, ok := e.values[fromKey]; ok && h.From == nil {
		h.From = []string{}
	}
	if text, ok := e.values[timeoutKey]; ok {
		var err error
		if h.Timeout, err = time.ParseDuration(text[0]); err != nil {
			return "", fmt.Errorf("on.timeout = %s: invalid duration; expected a value such as \"30s\"", quoted(text[0]))
		}
	}
	return h.text(), nil
}

// list is where the tables of a key are gathered; the line is where the first stands.
func (w *walk) list(k Key, line int) *setting {
	if w.lists == nil {
		w.lists = make(map[string]*setting)
	}
	if w.lists[k.Path] == nil {
		w.lists[k.Path] = &setting{origin: w.origin(line)}
	}
	return w.lists[k.Path]
}

// inline takes tables that stand as a list of inline tables.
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
			w.within(keys.Node())
		}
		w.end()
	}
}

// settle puts what was listed into the layer.
func (w *walk) settle() {
	for _, k := range table {
		if l, ok := w.lists[k.Path]; ok {
			_ = w.layer.set(k, *l) // texts of tables can be read
		}
	}
}
