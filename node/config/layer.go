package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// A Layer holds the settings from one source, such as a file or the environment, along with the
// origin of each value. When several layers set the same key, the layer applied last wins.
//
// Values in a Layer have the correct type but have not been validated. The zero Layer is empty.
type Layer struct {
	values   Config            // only the fields that settings names have a meaning
	settings map[string]source // by Key.id
}

// A source records where the value of a setting came from.
type source struct {
	name   string // the path that the source used
	origin string
	places map[place]string // in a file, the origins of the parts of a list
}

// A place is an entry of a list or, if key is set, a key of the table that is that entry.
type place struct {
	entry int
	key   string
}

// originOf returns the most precise origin of a violation.
func (s source) originOf(v violation) string {
	return cmp.Or(s.places[place{v.entry, v.key}], s.places[place{entry: v.entry}], s.origin)
}

// set parses and stores a value for k. If it fails, the layer is unchanged.
func (l *Layer) set(k Key, texts []string, from source) error {
	if other, ok := l.settings[k.id()]; ok && other.name != k.Path {
		return fmt.Errorf("%s and %s are the same setting, which is already set by %s; keep only one of them",
			k.Path, other.name, other.origin)
	}
	if err := k.assign(&l.values, texts); err != nil {
		return err
	}
	l.record(k, from)
	return nil
}

// record notes that l sets k.
func (l *Layer) record(k Key, from source) {
	if l.settings == nil {
		l.settings = make(map[string]source)
	}
	from.name = k.Path
	l.settings[k.id()] = from
}

// Apply returns a copy of c overridden with the settings in l. It does not validate the result.
func (l Layer) Apply(c Config) Config {
	for _, k := range table {
		if _, ok := l.settings[k.Path]; ok {
			k.copy(&c, l.values)
		}
	}
	return c
}

// Values maps setting names, such as "gossip.listen", to flag values. A list setting has one string
// per item. Every other setting has exactly one string.
type Values map[string][]string

// layer returns a Layer of the given flags, and omits those with an error.
func (v Values) layer() (l Layer, errs []error) {
	for _, path := range slices.Sorted(maps.Keys(v)) {
		k, ok := lookUp(path)
		origin := "flag --" + k.Flag
		if !ok || k.Flag == "" {
			errs = append(errs, fmt.Errorf("flags: no flag sets key %q", path))
		} else if err := l.set(k, k.foldNames(v[path]), source{origin: origin}); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", origin, err))
		}
	}
	return l, errs
}
