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
