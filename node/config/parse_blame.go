package config

import (
	"maps"
	"path/filepath"
	"slices"
)

// problem returns why a table is invalid by itself, or "".
func (e *entry) problem() string {
	text, err := e.text()
	if err != nil {
		return err.Error()
	}

	// Assigning puts the address in the canonical form that the check expects.
	var scratch Config
	if err := e.key.assign(&scratch, []string{text}); err != nil {
		return err.Error()
	}
	return e.key.check(e.key.texts(scratch)[0])
}

// invalidKey returns the key that makes a table invalid, or "" if the table is valid or no single key is the cause.
//
// The checks see a table as a whole, because it can also come from a variable or a program. The key is therefore the
// first one whose replacement by a harmless value changes the problem.
func (e *entry) invalidKey() string {
	problem := e.problem()
	if problem == "" {
		return ""
	}

	// An option depends on earlier ones, as hold does on protocol, so try the later ones first.
	options := slices.Clone(e.key.optional)
	slices.Reverse(options)

	for _, name := range slices.Concat(e.key.required, options) {
		variant := *e
		variant.values = maps.Clone(e.values)
		delete(variant.values, name)
		if slices.Contains(e.key.required, name) {
			variant.values[name] = []string{harmlessValue(name)}
		}

		if variant.problem() != problem {
			return name
		}
	}
	return ""
}

// harmlessValue returns a valid value for a required key of a table.
func harmlessValue(name string) string {
	switch name {
	case serviceKey:
		return "any"
	case eventKey:
		return queryKind // every option of a handler applies to it
	case runKey:
		program, _ := filepath.Abs("/any") // on Windows, this adds a drive
		return program
	}
	return "127.0.0.1:1"
}
