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
// a table for each of the given rules. A rule that replaces one for the same service instead changes
// that table in place, and keeps its comments.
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
	successors, appended := e.successors(rules)
	next := len(o) // the header of the following table
	for i, s := range slices.Backward(o) {
		if !s.header {
			continue
		}
		if last := len(rules) - 1; s.table == e.key.Path {
			if p, replaced := successors[last]; replaced {
				data = rewriteTable(data, o[i+1:next], rules[last].keys(e.key), p.keys(e.key))
			} else if e.remove(rules[last]) {
				data = deleteLines(data, lineStart(data, s.start), nextLine(data, o[next-1].end))
			}
			rules = rules[:last]
		}
		next = i
	}
	for _, p := range appended {
		data = append(slices.Clip(data), "\n"+e.key.table(p.keys(e.key))...)
	}
	return data, nil
}

// successors assigns each added rule to the index of a removed rule for the same service, preferably
// one with the same address. It returns the added rules that replace none separately.
func (e Edit) successors(rules []Passage) (successors map[int]Passage, appended []Passage) {
	successors, appended = map[int]Passage{}, slices.Clone(e.add)
	for _, anyAddress := range []bool{false, true} {
		for i, old := range rules {
			j := slices.IndexFunc(appended, func(p Passage) bool { return p.Name() == old.Name() && (anyAddress || p.Address == old.Address) })
			if _, taken := successors[i]; j >= 0 && !taken && e.remove(old) {
				successors[i] = appended[j]
				appended = slices.Delete(appended, j, j+1)
			}
		}
	}
	return successors, appended
}

// rewriteTable changes the statements of a table from one set of keys to another. It leaves the lines
// of unchanged keys as they are, and adds new keys at the end.
func rewriteTable(data []byte, statements outline, from, to []tableKey) []byte {
	assignment := func(keys []tableKey, name string) string {
		if i := slices.IndexFunc(keys, func(k tableKey) bool { return k.name == name }); i >= 0 {
			return name + " = " + keys[i].text
		}
		return ""
	}
	last := statements[len(statements)-1]
	indent := string(data[lineStart(data, last.start):last.start])
	for _, k := range slices.Backward(to) {
		if _, present := statements.find(func(s statement) bool { return s.key == k.name }); !present {
			end := nextLine(data, last.end)
			data = slices.Concat(data[:end], []byte(indent+assignment(to, k.name)+"\n"), data[end:])
		}
	}
	for _, s := range slices.Backward(statements) {
		if wanted := assignment(to, s.key); wanted != assignment(from, s.key) {
			data = s.replace(data, wanted)
		}
	}
	return data
}

// deleteLines removes data[start:end] and one empty line before it.
func deleteLines(data []byte, start, end int) []byte {
	if start > 0 && lineStart(data, start-1) == start-1 {
		start--
	}
	return slices.Concat(data[:start], data[end:])
}
