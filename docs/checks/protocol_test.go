package checks

import (
	"go/ast"
	"go/token"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// literals returns the string literals in the code, excluding tests and generated code.
func literals(t *testing.T) []string {
	t.Helper()
	sources, err := tree()
	if err != nil {
		t.Fatal(err)
	}
	var texts []string
	for _, s := range sources {
		if s.test() || s.generated() {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if lit, ok := n.(*ast.BasicLit); ok && lit.Kind == token.STRING {
				if text, err := strconv.Unquote(lit.Value); err == nil {
					texts = append(texts, text)
				}
			}
			return true
		})
	}
	return texts
}

func protocolPage(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile(inManual("internals/protocol.md"))
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

// quoted returns the refusal messages that a page documents in the tables between the refusal markers. A message is a cell
// that begins and ends with a backquote, in any column but the last.
func quoted(page string) []string {
	var texts []string
	for _, section := range strings.Split(page, "<!-- refusals -->")[1:] {
		section, _, _ = strings.Cut(section, "<!-- /refusals -->")
		for line := range strings.SplitSeq(section, "\n") {
			cells := strings.Split(line, " | ")
			for _, cell := range cells[:max(0, len(cells)-1)] {
				cell = strings.TrimPrefix(cell, "| ")
				if text, ok := strings.CutPrefix(cell, "`"); ok && strings.HasSuffix(text, "`") {
					texts = append(texts, strings.TrimSuffix(text, "`"))
				}
			}
		}
	}
	return texts
}

// inCode reports whether the code can produce a message: each piece between its placeholders must
// occur in some literal. It trims spaces and colons, at which the code joins strings.
func inCode(message string, codeLiterals []string) bool {
	for piece := range strings.SplitSeq(message, "…") {
		piece = strings.Trim(piece, " :")
		if !slices.ContainsFunc(codeLiterals, func(s string) bool { return strings.Contains(s, piece) }) {
			return false
		}
	}
	return true
}

// Every refusal message that the protocol page quotes must exist in the code.
func TestProtocolPageQuotesTheRefusals(t *testing.T) {
	texts := literals(t)
	refusals := quoted(protocolPage(t))
	if len(refusals) < 40 {
		t.Errorf("found only %d refusals on the page, want at least 40: this check no longer matches the page", len(refusals))
	}
	for _, text := range refusals {
		if !inCode(text, texts) {
			t.Errorf("docs/internals/protocol.md quotes %q, which is not in the code", text)
		}
	}
}

func TestRefusalsRuleRejectsViolations(t *testing.T) {
	got := quoted("a `x`\n<!-- refusals -->\n| code | text |\n| A | `no … here` | when `y` |\n| `gone` | |\n<!-- /refusals -->\n| B | `z` | |\n")
	if !slices.Equal(got, []string{"no … here", "gone"}) {
		t.Errorf("quoted returned %q, want the two messages between the markers", got)
	}
	if texts := []string{"there is no %s here"}; !inCode("no … here", texts) || inCode("no … gone", texts) {
		t.Error("inCode must accept the message that is in the code, and reject the other")
	}
}

// The page must list every domain separation string for hashes and signatures.
func TestProtocolPageNamesEveryDomain(t *testing.T) {
	page := protocolPage(t)
	domain := regexp.MustCompile(`^(g2g/[a-z-]+/v[0-9]+|EXPORTER-[a-z0-9-]+|g2g[a-z][0-9]_)$`)
	found := 0
	for _, text := range literals(t) {
		if domain.MatchString(text) {
			found++
			if !strings.Contains(page, "`"+text+"`") && !strings.Contains(page, `"`+text+`"`) {
				t.Errorf("docs/internals/protocol.md does not name %q", text)
			}
		}
	}
	if found < 15 {
		t.Errorf("found only %d domains, want at least 15: this check no longer matches the code", found)
	}
}

// The page must name every service and method of gossip.proto, in a heading or as code.
func TestProtocolPageNamesEveryMethod(t *testing.T) {
	page := protocolPage(t)
	declaration := regexp.MustCompile(`(?m)^(?:service|  rpc) (\w+)`)
	found := declaration.FindAllStringSubmatch(gossipProto(t), -1)
	if len(found) < 20 {
		t.Errorf("found only %d names in gossip.proto, want at least 20: this check no longer matches the file", len(found))
	}

	for _, m := range found {
		name := m[1]
		hasSection := strings.Contains(page, "\n### "+name+"\n")
		if !hasSection && !strings.Contains(page, "`"+name+"`") {
			t.Errorf("docs/internals/protocol.md does not name `%s` of gossip.proto", name)
		}
	}
}
