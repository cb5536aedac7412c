package docs_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// fieldTables matches a generated part of the protocol page. Its marker names the messages.
	fieldTables = regexp.MustCompile(`(?s)(<!-- fields ([\w ]+) -->\n).*?(<!-- /fields -->)`)
	protoField  = regexp.MustCompile(`^(?:repeated )?\w+ (\w+) = \d+;$`)
	seeSection  = regexp.MustCompile(`See "([^"]+)"`)
)

// fieldTable returns a table of the fields of a message and their comments. A comment also covers the
// uncommented fields that follow it, and fields with the same comment share a row.
func fieldTable(proto, message string) (string, error) {
	_, body, ok := strings.Cut(proto, "\nmessage "+message+" {\n")
	if !ok {
		return "", fmt.Errorf("there is no message %s", message)
	}
	body, _, _ = strings.Cut(body, "\n}")
	var comments, pending []string
	var comment string
	fields := map[string][]string{}
	for line := range strings.Lines(body) {
		line = strings.TrimSpace(line)
		if text, ok := strings.CutPrefix(line, "// "); ok {
			pending = append(pending, text)
			continue
		}
		if pending != nil {
			comment, pending = strings.Join(pending, " "), nil
		}
		field := protoField.FindStringSubmatch(line)
		if field == nil || comment == "" {
			return "", fmt.Errorf("message %s: %q is not a field with a comment", message, line)
		}
		if !slices.Contains(comments, comment) {
			comments = append(comments, comment)
		}
		fields[comment] = append(fields[comment], "`"+field[1]+"`")
	}
	rows := []string{"`" + message + "` | Description", "--- | ---"}
	for _, c := range comments {
		rows = append(rows, strings.Join(fields[c], " ")+" | "+seeSection.ReplaceAllStringFunc(c, sectionLink))
	}
	return strings.Join(rows, "\n") + "\n", nil
}

// sectionLink turns a match of seeSection into a link to that heading.
func sectionLink(see string) string {
	title := seeSection.FindStringSubmatch(see)[1]
	return fmt.Sprintf("See [%s](#%s)", title, anchors("# " + title)[0])
}

// The comments in gossip.proto are the only source of the protocol page's field tables.
func TestProtocolPageShowsTheFields(t *testing.T) {
	proto, err := os.ReadFile(filepath.Join(root, "proto", "gossippb", "gossip.proto"))
	if err != nil {
		t.Fatal(err)
	}
	page := protocolPage(t)
	if !fieldTables.MatchString(page) {
		t.Fatal("the page has no markers for field tables")
	}
	want := fieldTables.ReplaceAllStringFunc(page, func(part string) string {
		m := fieldTables.FindStringSubmatch(part)
		parts := []string{m[1]}
		for _, message := range strings.Fields(m[2]) {
			table, err := fieldTable(string(proto), message)
			if err != nil {
				t.Fatal(err)
			}
			parts = append(parts, table)
		}
		return strings.Join(append(parts, m[3]), "\n")
	})
	if want == page {
		return
	}
	if !*update {
		t.Fatal("the field tables in docs/internals/protocol.md differ from the comments in gossip.proto: run go test ./docs -update")
	}
	if err := os.WriteFile("internals/protocol.md", []byte(want), 0o600); err != nil {
		t.Fatal(err)
	}
}

// A comment covers the uncommented fields after it, and fields with equal comments share a row. A missing message, or a field
// that no comment covers, is an error.
func TestFieldTable(t *testing.T) {
	const proto = `
message A {
  // One. See "Two
  // words".
  bytes a = 1;
  repeated B b = 2;
  // Other.
  bool c = 3;
  // One. See "Two words".
  bool d = 4;
}

message B {
  bool uncommented = 1;
}
`
	const want = "`A` | Description\n--- | ---\n`a` `b` `d` | One. See [Two words](#two-words).\n`c` | Other.\n"
	if got, err := fieldTable(proto, "A"); got != want || err != nil {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
	for _, message := range []string{"B", "Missing"} {
		if _, err := fieldTable(proto, message); err == nil {
			t.Errorf("message %s: got no error, want one", message)
		}
	}
}
