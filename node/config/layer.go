package config

import (
	"fmt"
	"maps"
	"slices"
)

// A Layer holds the settings from one source, such as a file or the environment, along with the
// origin of each value. When several layers set the same key, the layer applied last wins.
//
// Values in a Layer have the correct type but have not been validated. The zero Layer is empty.
type Layer struct {
	settings map[string]setting // by Key.id
}

type setting struct {
	name    string // the path that the source used
	texts   []string
	origin  string
	entries []string // origin of each list entry, if they differ
}

// originOf returns the origin of one list entry.
func (s setting) originOf(entry int) string {
	if entry < len(s.entries) {
		return s.entries[entry]
	}
	return s.origin
}

// set stores a value for k. If it fails, the layer is unchanged.
func (l *Layer) set(k Key, s setting) error {
	if other, ok := l.settings[k.id()]; ok && other.name != k.Path {
		return fmt.Errorf("%s and %s are the same setting, which is already set by %s; keep only one of them",
			k.Path, other.name, other.origin)
	}
	// Assigning to a throwaway Config checks the type of the value.
	var scratch Config
	if err := k.assign(&scratch, s.texts); err != nil {
		return err
	}
	if l.settings == nil {
		l.settings = make(map[string]setting)
	}
	s.name = k.Path
	l.settings[k.id()] = s
	return nil
}

// Apply returns a copy of c overridden with the settings in l. It does not validate the result.
func (l Layer) Apply(c Config) Config {
	for _, k := range table {
		s, ok := l.settings[k.Path]
		if !ok {
			continue
		}
		if err := k.assign(&c, s.texts); err != nil {
			panic(fmt.Sprintf("config: layer contains a value of the wrong type: %v", err))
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
		} else if err := l.set(k, setting{texts: k.foldNames(v[path]), origin: origin}); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", origin, err))
		}
	}
	return l, errs
}
