package config

import (
	"errors"
	"fmt"
	"slices"
)

// A RuleKind is the name of a list of proxy rules in g2g.toml.
type RuleKind string

// The kinds of proxy rules.
const (
	Route   RuleKind = "route"
	Forward RuleKind = "forward"
)

// Rules returns c.Routes or c.Forwards.
func (c Config) Rules(kind RuleKind) []Passage {
	if kind == Route {
		return c.Routes
	}
	return c.Forwards
}

// Check returns p with its address in canonical form, or an error if p is not a valid rule.
func (kind RuleKind) Check(p Passage) (Passage, error) {
	k, ok := lookUp(string(kind))
	if !ok || k.Type != Passages {
		return Passage{}, fmt.Errorf("unknown kind of rule %q", kind)
	}
	p = p.clean(k)
	if reason := k.check(p.text()); reason != "" {
		return Passage{}, errors.New(reason)
	}
	return p, nil
}

// EditRules returns an edit that deletes the tables for which remove returns true, and then appends
// a table for each of the given rules.
func EditRules(kind RuleKind, remove func(Passage) bool, add ...Passage) (Edit, error) {
	k, _ := lookUp(string(kind))
	e := Edit{key: k, remove: remove}
	for _, p := range add {
		p, err := kind.Check(p)
		if err != nil {
			return Edit{}, err
		}
		e.add = append(e.add, p)
	}
	if k.Type != Passages || remove == nil {
		return Edit{}, errors.New("edit rules: invalid kind or missing remove function")
	}
	return e, nil
}

// editRules applies an edit from EditRules. Comments between tables stay.
func (e Edit) editRules(data []byte, file string) ([]byte, error) {
	layer, errs := parse(data, file)
	if len(errs) > 0 {
		return nil, errors.Join(truncateErrors(errs)...)
	}
	o := outlineOf(data)
	if s, inline := o.find(func(s statement) bool { return !s.header && s.path() == e.key.Path }); inline {
		return nil, fmt.Errorf("%s:%d: %s is an inline list, not [[%[3]s]] tables; change it with an editor",
			file, lineAt(data, s.start), e.key.Path)
	}
	rules := layer.Apply(Config{}).Rules(RuleKind(e.key.Path))
	end := 0 // of the last statement of the table whose header comes next, going backward
	for _, s := range slices.Backward(o) {
		end = max(end, nextLine(data, s.end))
		if !s.header {
			continue
		}
		if s.table == e.key.Path {
			if e.remove(rules[len(rules)-1]) {
				data = deleteLines(data, lineStart(data, s.start), end)
			}
			rules = rules[:len(rules)-1]
		}
		end = 0
	}
	for _, p := range e.add {
		data = append(slices.Clip(data), "\n"+e.key.table(p.keys(e.key))...)
	}
	return data, nil
}

// deleteLines removes data[start:end] and one empty line before it.
func deleteLines(data []byte, start, end int) []byte {
	if start > 0 && lineStart(data, start-1) == start-1 {
		start--
	}
	return slices.Concat(data[:start], data[end:])
}
