package checks

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	protoField   = regexp.MustCompile(`^(?:\w+ )?[\w.]+ (\w+) = \d+`)
	commentBreak = regexp.MustCompile(`\n\s*// `)
	seeSection   = regexp.MustCompile(`See "([^"]+)"`)
)

func gossipProto(t *testing.T) string {
	t.Helper()
	proto, err := os.ReadFile(filepath.Join(root, "proto", "gossippb", "gossip.proto"))
	if err != nil {
		t.Fatal(err)
	}
	return string(proto)
}

// uncommentedFields returns the fields that no comment covers, each as Message.field. A comment also covers the
// uncommented fields that follow it in the same message.
func uncommentedFields(proto string) []string {
	var fields []string
	var message string
	var covered bool
	for line := range strings.Lines(proto) {
		line = strings.TrimSpace(line)
		field := protoField.FindStringSubmatch(line)
		switch {
		case strings.HasPrefix(line, "message "):
			message = strings.Fields(line)[1]
			covered = false
		case strings.HasPrefix(line, "//"):
			covered = true
		case field != nil && !covered:
			fields = append(fields, message+"."+field[1])
		}
	}
	return fields
}

// The comments in gossip.proto are the only specification of most fields.
func TestProtocolFieldsHaveComments(t *testing.T) {
	for _, field := range uncommentedFields(gossipProto(t)) {
		t.Errorf("gossip.proto: %s has no comment", field)
	}
}

func TestUncommentedFields(t *testing.T) {
	const proto = `
message A {
  // This covers both fields.
  bytes a = 1;
  bool b = 2;
}

// This covers no field.
message B {
  repeated A c = 1;
  // This covers the last field.
  bool d = 2;
}
`
	want := []string{"B.c"}
	if got := uncommentedFields(proto); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Every section that a comment in gossip.proto cites must exist on the protocol page.
func TestProtocolPageHasTheCitedSections(t *testing.T) {
	// The file's header explains the notation with a made-up title.
	_, declarations, _ := strings.Cut(gossipProto(t), "\npackage ")
	unwrapped := commentBreak.ReplaceAllString(declarations, " ")
	citations := seeSection.FindAllStringSubmatch(unwrapped, -1)
	if len(citations) == 0 {
		t.Fatal("found no citations in gossip.proto: this check no longer matches the file")
	}

	page := protocolPage(t)
	for _, citation := range citations {
		title := citation[1]
		if !strings.Contains(page, "# "+title+"\n") {
			t.Errorf("gossip.proto cites %q, which is not a section of docs/internals/protocol.md", title)
		}
	}
}
