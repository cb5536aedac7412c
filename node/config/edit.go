package config

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/node/text"
)

// An Edit is a change to one setting in a configuration file.
type Edit struct {
	key   Key
	texts []string
	unset bool

	// tables returns the keys of each table before and after the edit. A nil in after deletes that
	// table, and any beyond the length of before are appended. It is set by EditRules and EditHandler.
	tables func(Config) (before, after [][]tableLine)
}

// Set returns an edit that sets the key with the given dotted name. A list takes several values,
// each of which may contain comma-separated items. The names of members are folded to lower case. Set
// fails if the key or the value is invalid.
func Set(path string, values ...string) (Edit, error) {
	e, err := Unset(path)
	if err != nil {
		return Edit{}, err
	}
	texts := values
	if e.key.isList() {
		texts = nil
		for _, value := range values {
			if value != "" {
				texts = append(texts, splitList(e.key, value)...)
			}
		}
	}
	var c Config
	if err := e.key.assign(&c, e.key.foldNames(texts)); err != nil {
		return Edit{}, err
	}
	if violations := e.key.violations(c); len(violations) > 0 {
		return Edit{}, errors.New(violations[0].text)
	}
	return Edit{key: e.key, texts: e.key.texts(c)}, nil
}

// Unset returns an edit that removes the key with the given dotted name, which restores its default.
func Unset(path string) (Edit, error) {
	k, ok := lookUp(path)
	switch {
	case !ok:
		return Edit{}, errors.New(unknownKey(path, paths()))
	case k.Type == Rules:
		return Edit{}, fmt.Errorf("%s consists of [[%[1]s]] tables; change them with g2g %[1]s add and g2g %[1]s remove", path)
	case k.isTables():
		return Edit{}, fmt.Errorf("%s consists of [[%[1]s]] tables; change them with g2g handler add and g2g handler remove", path)
	}
	return Edit{key: k.preferred(), unset: true}, nil
}

// Apply returns the edited contents of a configuration file, and the settings in them. It keeps
// comments, Windows line endings and the file's name for the setting, and fails unless the result
// is valid. The file name is used only in errors and origins.
func (e Edit) Apply(data []byte, file string) ([]byte, Loaded, error) {
	if len(data) > MaxFileSize {
		return nil, Loaded{}, errTooLarge(file)
	}

	edited := text.Plain(data)
	if len(edited) > 0 && !bytes.HasSuffix(edited, []byte("\n")) {
		edited = append(edited, '\n')
	}

	change := e.editSetting
	if e.tables != nil {
		change = e.editTables
	}
	edited, err := change(edited, file)
	if err != nil {
		return nil, Loaded{}, err
	}
	if bytes.Contains(data, []byte("\r\n")) {
		edited = bytes.ReplaceAll(edited, []byte("\n"), []byte("\r\n"))
	}

	layer, errs := parse(edited, file)
	loaded, err := applyLayers(errs, layer)
	if err != nil {
		// If the file has errors already, report them with the line numbers that it has on disk.
		layer, errs = parse(data, file)
		if _, originalErr := applyLayers(errs, layer); originalErr != nil {
			err = originalErr
		}
		return nil, Loaded{}, err
	}
	return edited, loaded, nil
}

// editSetting applies an edit from Set or Unset.
func (e Edit) editSetting(data []byte, file string) ([]byte, error) {
	o := outlineOf(data)
	table, _ := splitPath(e.key.Path)
	if s, inline := o.find(func(s statement) bool { return !s.header && s.path() == table }); inline {
		return nil, fmt.Errorf("%s:%d: %s is not a [%s] table, and commands cannot edit an inline one; change it with an editor",
			file, lineAt(data, s.start), table, table)
	}
	found := slices.DeleteFunc(slices.Clone(o), func(s statement) bool { return s.header || idOf(s.path()) != e.key.id() })
	switch {
	case len(found) > 1 && found[0].path() != found[1].path():
		return data, nil // the file uses both names of the setting, which Apply reports
	case len(found) > 0:
		return found[0].replace(data, e.assignment(found[0].key)), nil
	case !e.unset:
		return e.insert(data, o), nil
	}
	return data, nil
}

// assignment returns the statement that sets key, or "" if the edit removes the setting.
func (e Edit) assignment(key string) string {
	if e.unset {
		return ""
	}
	return key + " = " + e.key.Type.literal(e.texts)
}

// replace changes s to assignment, or removes it if that is empty. It keeps all comments.
func (s statement) replace(data []byte, assignment string) []byte {
	start, end := lineStart(data, s.start), nextLine(data, s.end)
	indent := string(data[start:s.start])
	oldText := string(data[s.start:s.end])
	restOfLine := string(data[s.end:end])
	var lines string
	if strings.Contains(oldText, "\n") && strings.Contains(oldText, "#") { // keep a list with comments between its items, commented out
		lines = indent + "#" + strings.ReplaceAll(oldText, "\n", "\n#") + "\n"
	}
	switch {
	case assignment != "":
		lines += indent + assignment + restOfLine
	case strings.TrimSpace(restOfLine) != "": // a trailing comment
		lines += indent + strings.TrimLeft(restOfLine, " \t")
	}
	return slices.Concat(data[:start], []byte(lines), data[end:])
}

// commentedSetting matches a line such as #log.level = "info", and captures the key.
var commentedSetting = regexp.MustCompile(`(?m)^#[ \t]*([\w.]+)[ \t]*=.*\n`)

// insert adds a statement after its commented-out default if the file has one, and otherwise after the other settings
// of its table.
func (e Edit) insert(data []byte, o outline) []byte {
	table, key := splitPath(e.key.Path)
	header, inTable := o.header(table)
	prefix := ""             // turns a key in that part of the file into a path
	from, to := 0, len(data) // the part of the file that the statement belongs in
	inTable = inTable && table != ""
	if inTable {
		from, prefix = nextLine(data, header.start), table+"."
	} else {
		key = e.key.Path
	}
	if next, ok := o.find(func(s statement) bool { return s.header && s.start >= from }); ok {
		to = lineStart(data, next.start)
	}

	at := from // after the last statement, so that it does not separate a comment from the next table
	var inside outline
	for _, s := range o {
		if !s.header && s.start >= from && s.start < to {
			at, inside = nextLine(data, s.end), append(inside, s)
		}
	}

	// Prefer the line after the setting's own commented-out default, and otherwise go below those of other settings.
	// Comments within a value of several lines, and those that name no setting, do not count.
	for _, m := range commentedSetting.FindAllSubmatchIndex(data[from:to], -1) {
		name, commentEnd := string(data[from+m[2]:from+m[3]]), from+m[1]
		id := idOf(prefix + name)
		if _, insideValue := inside.find(func(s statement) bool { return s.start < commentEnd && commentEnd < s.end }); insideValue || id == "" {
			continue
		}

		if id == e.key.id() {
			at = commentEnd
			break
		}
		at = max(at, commentEnd)
	}

	return slices.Concat(data[:at], []byte(e.assignment(key)+"\n"), data[at:])
}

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
