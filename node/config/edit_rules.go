package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// EditRules returns an edit that deletes the tables for which remove returns true, and then appends
// a table for each of the given rules. A rule that replaces one for the same service instead changes
// that table in place, and keeps its comments.
func EditRules(kind RuleKind, remove func(Rule) bool, add ...Rule) (Edit, error) {
	k, _ := lookUp(string(kind))
	add = slices.Clone(add)
	for i, p := range add {
		var err error
		if add[i], err = kind.Check(p); err != nil {
			return Edit{}, err
		}
	}
	if k.Type != Rules || remove == nil {
		return Edit{}, errors.New("edit rules: invalid kind or missing remove function")
	}

	return Edit{key: k, tables: func(c Config) (before, after [][]tableLine) {
		replaced, appended := successors(c.Rules(kind), remove, add)
		for i, old := range c.Rules(kind) {
			before = append(before, kind.lines(old))
			after = append(after, nil)
			if p, ok := replaced[i]; ok {
				after[i] = kind.lines(p)
			} else if !remove(old) {
				after[i] = before[i]
			}
		}

		for _, p := range appended {
			after = append(after, kind.lines(p))
		}
		return before, after
	}}, nil
}

// EditHandler returns an edit that changes the [[on]] table with index i to h and keeps its comments,
// or deletes it if h is nil. If there is no such table, the edit appends h.
func EditHandler(i int, h *Handler) (Edit, error) {
	var keys []tableLine
	if h != nil {
		if reason := h.check().reason; reason != "" {
			return Edit{}, errors.New(reason)
		}
		keys = linesOf(h.keys())
	}
	k, _ := lookUp("on")
	return Edit{key: k, tables: func(c Config) (before, after [][]tableLine) {
		before = k.tables(c)
		after = slices.Clone(before)
		if i >= 0 && i < len(after) {
			after[i] = keys
		} else if h != nil {
			after = append(after, keys)
		}
		return before, after
	}}, nil
}

// editTables applies an edit from EditRules or EditHandler. Comments between tables stay.
func (e Edit) editTables(data []byte, file string) ([]byte, error) {
	layer, err := Parse(data, file)
	if err != nil {
		return nil, err
	}
	o := outlineOf(data)
	if s, inline := o.find(func(s statement) bool { return !s.header && s.path() == e.key.Path }); inline {
		return nil, fmt.Errorf("%s:%d: %s is an inline list, not [[%[3]s]] tables; change it with an editor",
			file, lineAt(data, s.start), e.key.Path)
	}

	before, after := e.tables(layer.Apply(Config{}))
	tableIndex := len(before)
	// Edit from the end, so that the offsets of the earlier statements stay valid.
	for _, s := range slices.Backward(o) {
		if !s.header || s.table != e.key.Path {
			continue
		}
		tableIndex--
		keys := s.value.keys // not empty, because Parse has found the required ones
		if after[tableIndex] == nil {
			data = deleteLines(data, lineStart(data, s.start), nextLine(data, keys[len(keys)-1].end))
		} else if !slices.Equal(before[tableIndex], after[tableIndex]) {
			data = rewriteTable(data, keys, before[tableIndex], after[tableIndex])
		}
	}

	for _, keys := range after[len(before):] {
		data = append(slices.Clip(data), "\n"+e.key.table(keys)...)
	}
	return data, nil
}

// successors assigns each added rule to the index of a removed rule for the same service, preferably
// one with the same address. It returns the added rules that replace none separately.
func successors(rules []Rule, remove func(Rule) bool, add []Rule) (replaced map[int]Rule, appended []Rule) {
	replaced, appended = map[int]Rule{}, slices.Clone(add)
	// The first pass pairs rules with the same address, and the second pairs the rest.
	for _, anyAddress := range []bool{false, true} {
		for i, old := range rules {
			j := slices.IndexFunc(appended, func(p Rule) bool { return p.Name() == old.Name() && (anyAddress || p.Address == old.Address) })
			if _, taken := replaced[i]; j >= 0 && !taken && remove(old) {
				replaced[i] = appended[j]
				appended = slices.Delete(appended, j, j+1)
			}
		}
	}
	return replaced, appended
}

// rewriteTable changes the statements of a table from the keys in before to those in after. It leaves the lines of
// unchanged keys as they are, and adds new keys at the end. A new "allow" key takes the place of a "from" key.
func rewriteTable(data []byte, statements outline, before, after []tableLine) []byte {
	assignment := func(keys []tableLine, name string) string {
		if i := slices.IndexFunc(keys, func(k tableLine) bool { return k.name == name }); i >= 0 {
			return name + " = " + keys[i].text
		}
		return ""
	}
	newKey := func(s statement) string {
		if s.key == fromKey && assignment(after, allowKey) != "" {
			return allowKey
		}
		return s.key
	}

	last := statements[len(statements)-1]
	indent := string(data[lineStart(data, last.start):last.start])
	// Each new key goes directly below the last statement, so adding them in reverse keeps their order.
	for _, k := range slices.Backward(after) {
		if _, present := statements.find(func(s statement) bool { return newKey(s) == k.name }); !present {
			end := nextLine(data, last.end)
			data = slices.Concat(data[:end], []byte(indent+assignment(after, k.name)+"\n"), data[end:])
		}
	}

	// Edit from the end, so that the offsets of the earlier statements stay valid.
	for _, s := range slices.Backward(statements) {
		switch old, wanted := string(data[s.start:s.end]), assignment(after, newKey(s)); {
		case wanted == assignment(before, s.key): // unchanged
		case wanted != "" && newKey(s) == allowKey && strings.Contains(old, "\n"):
			data = slices.Concat(data[:s.start], []byte(rewriteAllow(old, wanted)), data[s.end:])
		default:
			data = s.replace(data, wanted)
		}
	}
	return data
}

// rewriteAllow changes an allow list of several lines to the entries of the statement wanted. Members
// that stay keep their line and comment. A line that loses all of its members is deleted. It relies on
// valid entries having no spaces, quotes, brackets, commas or number signs.
func rewriteAllow(old, wanted string) string {
	entries := func(code string) []string {
		return strings.FieldsFunc(code[strings.Index(code, "[")+1:], func(r rune) bool { return strings.ContainsRune(" \t,]\"'", r) })
	}
	indentOf := func(line string) string { return line[:len(line)-len(strings.TrimLeft(line, " \t"))] }

	unplaced := entries(wanted)
	lines := strings.Split(old, "\n")
	indent := "  "
	var b strings.Builder

	for n, line := range lines {
		code, _, _ := strings.Cut(line, "#")
		var kept []string
		for _, entry := range entries(code) {
			id, _, _ := strings.Cut(entry, "@")
			if i := slices.IndexFunc(unplaced, func(e string) bool { return e == id || strings.HasPrefix(e, id+"@") }); i >= 0 {
				kept = append(kept, tomlString(unplaced[i])+",")
				unplaced = slices.Delete(unplaced, i, i+1)
			}
		}

		linePrefix := indentOf(line)
		comment := line[len(strings.TrimRight(code, " \t")):]
		switch {
		case n == 0: // the line with the key
			linePrefix = allowKey + " = ["
		case len(kept) > 0: // new entries get the same indentation
			indent = linePrefix
		case len(entries(code)) > 0 || n == len(lines)-1: // all entries are gone, or the closing bracket is written below
			continue
		default: // an empty line or a comment, which includes its indentation
			linePrefix = ""
		}
		b.WriteString(linePrefix + strings.Join(kept, " ") + comment + "\n")
	}

	for _, entry := range unplaced {
		b.WriteString(indent + tomlString(entry) + ",\n")
	}
	return b.String() + indentOf(lines[len(lines)-1]) + "]"
}

// deleteLines removes data[start:end] and one empty line before it.
func deleteLines(data []byte, start, end int) []byte {
	if start > 0 && lineStart(data, start-1) == start-1 {
		start--
	}
	return slices.Concat(data[:start], data[end:])
}
