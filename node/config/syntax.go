package config

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pelletier/go-toml/v2"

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
		k, _ = tableKeyType(key)
		known = slices.ContainsFunc(table, func(k Key) bool { return slices.Contains(k.tableKeys(), path) })
	}

	// A proxy's URL can have credentials, and the value of an unknown key could be a token.
	if !known || k.Path == outbound.Setting {
		value = "..."
	}

	switch {
	case k.Type == Switch, k.Type == Number, k.isTables():
		return fmt.Sprintf("%s: invalid value %s; expected %s", path, quoted(value), k.kind())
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
