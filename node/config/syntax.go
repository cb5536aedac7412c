package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pelletier/go-toml/v2"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/outbound"
)

var (
	// bareValue matches a key with a value that has no quotes, and captures both.
	bareValue = regexp.MustCompile(`^\s*([\w.-]+)\s*=\s*([^\s"'#{][^"'#]*?)\s*(#.*)?$`)
	// bareItems matches a line of a list whose items have no quotes.
	bareItems = regexp.MustCompile(`^\s*(\w[^\s"',]*(,\s*|\s*$))+$`)
	// windowsPath matches the start of a path in double quotes whose backslashes are not doubled.
	windowsPath = regexp.MustCompile(`"(unix:)?[A-Za-z]:\\[^\\]`)
	yamlKey     = regexp.MustCompile(`^\s*[\w.-]+\s*:`)
)

// syntaxError formats an error of the TOML parser, with its line and column if they are known.
func syntaxError(data []byte, file string, err error) error {
	text := base.TOMLMessage(err)
	var at *toml.DecodeError
	if !errors.As(err, &at) {
		return fmt.Errorf("%s: %s", file, printable(text))
	}
	line, column := at.Position()
	if lines := bytes.Split(data, []byte("\n")); line <= len(lines) && column <= len(lines[line-1]) {
		before := bytes.Join(lines[:line-1], []byte("\n"))
		text = explainSyntax(text, before, lines[line-1], column)
	}
	return fmt.Errorf("%s:%d:%d: %s", file, line, column, printable(text))
}

// explainSyntax improves a message of the TOML parser about a column of a line. The argument before holds the lines
// above it.
func explainSyntax(message string, before, line []byte, column int) string {
	rest := line[column-1:]
	named := nameCharacter(message, rest)
	if cause := characterCause(rest); cause != "" {
		return named + "; " + cause
	}

	// A non-ASCII character may look like a valid one, so its name must stay.
	if named != message {
		return named
	}
	return cmp.Or(lineCause(before, string(line)), message)
}

// printable quotes a message of the TOML parser, which repeats keys as they are, if it is too long
// or unfit for a terminal.
func printable(message string) string {
	if len(message) > maxQuoted || strings.ContainsFunc(message, func(r rune) bool { return !strconv.IsPrint(r) || r == utf8.RuneError }) {
		return quoted(message)
	}
	return message
}

// nameCharacter makes a message of the TOML parser name the non-ASCII character at the start of rest.
// The parser names only the character's first byte, as if that were a code point, or nothing at all.
func nameCharacter(message string, rest []byte) string {
	if len(rest) > 1 && (rest[0] == '\\' || rest[0] == ']') { // the start of an invalid escape or an incomplete ]]
		rest = rest[1:]
	}
	if rest[0] < utf8.RuneSelf {
		return message
	}
	r, size := utf8.DecodeRune(rest)
	name := fmt.Sprintf("%#U", r)
	if size == 1 {
		name = fmt.Sprintf("0x%02X (not UTF-8)", rest[0])
	}
	if renamed, ok := base.RenameTOMLByte(message, rest[0], name); ok {
		return renamed
	}
	return message + "; found " + name
}

// characterCause returns the usual reason for a syntax error at the non-ASCII character that starts rest, or "".
func characterCause(rest []byte) string {
	r, size := utf8.DecodeRune(rest)
	switch {
	case r == utf8.RuneError && size == 1:
		return "save the file as UTF-8"
	case r < utf8.RuneSelf:
		return ""
	case unicode.In(r, unicode.Quotation_Mark):
		return `replace typographic quotes with straight ones (")`
	case unicode.Is(unicode.Cf, r):
		return "delete this invisible character"
	case unicode.IsSpace(r):
		return "replace it with an ordinary space"
	}
	return ""
}

// lineCause returns what is wrong with a line that has a syntax error, if it is in the syntax of another format, and
// otherwise "". The argument before holds the lines above it.
func lineCause(before []byte, line string) string {
	if windowsPath.MatchString(line) {
		return `a backslash between double quotes starts an escape sequence; use single quotes, as in 'C:\g2g\run.cmd'`
	}

	// Within a list or a string of several lines, the line is not a statement.
	if !isTOML(before) {
		if bareItems.MatchString(line) {
			return "the items of a list need quotes"
		}
		return ""
	}

	start := strings.TrimSpace(line)
	switch {
	case strings.HasPrefix(start, `{\rtf`):
		return "the file is rich text (RTF); save it as plain text"
	case strings.HasPrefix(start, "{"):
		return "the file must be TOML, not JSON"
	case strings.HasPrefix(start, "```"):
		return "this line is a Markdown code fence; delete it"
	case strings.HasPrefix(start, ";"), strings.HasPrefix(start, "//"):
		return "a comment must start with #"
	case yamlKey.MatchString(line):
		return "the file must be TOML, not YAML; write key = value instead of key: value"
	}
	return unquotedCause(before, line)
}

// unquotedCause returns the error for a line whose value lacks quotes, or "" for any other line.
func unquotedCause(before []byte, line string) string {
	match := bareValue.FindStringSubmatch(line)
	if match == nil || isTOML([]byte(line)) { // a valid line fails for another reason, such as a repeated key
		return ""
	}
	key, value := match[1], match[2]

	// Name the key in full, as the other errors do.
	path := key
	if o := outlineOf(before); len(o) > 0 && o[len(o)-1].table != "" {
		path = o[len(o)-1].table + "." + key
	}

	k, known := lookUp(path)
	if !known {
		k.Type = findKey(slices.Concat(new(Rule).options(), new(Handler).keys()), key).valueType()
		known = slices.ContainsFunc(table, func(k Key) bool { return slices.Contains(k.tablePaths(), path) })
	}

	// A proxy's URL can have credentials, and the value of an unknown key could be a token.
	if !known || k.Path == outbound.Setting {
		value = "..."
	}

	switch {
	case k.Type == Switch, k.Type == Number, k.isTables():
		return fmt.Sprintf("%s: invalid value %s; expected %s", path, quoted(value), k.expected())
	case strings.HasPrefix(value, "[") && !strings.HasSuffix(value, "]") && k.isList():
		return "" // the list is not closed, or continues on the next line
	case k.isList():
		return fmt.Sprintf(`%s: the items need quotes, as in %s = ["...", "..."]`, path, key)
	}
	return fmt.Sprintf("%s: the value needs quotes, as in %s = %s", path, key, quoted(value))
}

func isTOML(data []byte) bool {
	var whole map[string]any
	return toml.Unmarshal(data, &whole) == nil
}

// misplaced returns an error for the first setting that is written with its full name where TOML
// does not allow that: inside a table, or above the header of its own table. This is what happens
// when a line such as log.level = "debug" is pasted into a file that has tables.
func misplaced(data []byte, o outline, file string) error {
	for _, s := range o {
		k, known := lookUp(s.key)
		_, tableIsSetting := lookUp(s.table)
		inUnknownTable := s.table != "" && !tableIsSetting && !isTable(s.table)
		if !known || k.isTables() || inUnknownTable {
			continue
		}

		table, key := splitPath(k.Path)
		ownHeader, hasHeader := o.header(table)
		var fix string
		switch {
		case table != "" && hasHeader:
			fix = fmt.Sprintf("write it as %s = ... under [%s] on line %d", key, table, lineAt(data, ownHeader.start))
		case s.table != "":
			first, _ := o.header("")
			fix = fmt.Sprintf("move it above the first table, which starts on line %d", lineAt(data, first.start))
		default:
			continue
		}

		return fmt.Errorf("%s:%d:%d: %s cannot be set here; %s, or delete this line and run g2g config set %s VALUE",
			file, lineAt(data, s.start), columnAt(data, s.start), k.Path, fix, k.Path)
	}
	return nil
}
