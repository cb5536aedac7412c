package checks

import (
	"go/ast"
	"go/token"
	"os"
	"strconv"
	"strings"
	"testing"
)

// eventKinds returns the values of a file's constants that are named Kind... and have type Kind.
func eventKinds(s source) (kinds []string) {
	if s.test() || s.generated() {
		return nil
	}
	ast.Inspect(s.file, func(n ast.Node) bool {
		spec, ok := n.(*ast.ValueSpec)
		if !ok || len(spec.Values) != 1 || !strings.HasPrefix(spec.Names[0].Name, "Kind") {
			return true
		}
		typeExpr := spec.Type
		if selector, ok := typeExpr.(*ast.SelectorExpr); ok {
			typeExpr = selector.Sel
		}
		name, typed := typeExpr.(*ast.Ident)
		value, literal := spec.Values[0].(*ast.BasicLit)
		if typed && name.Name == "Kind" && literal && value.Kind == token.STRING {
			text, _ := strconv.Unquote(value.Value)
			kinds = append(kinds, text)
		}
		return true
	})
	return kinds
}

// Every kind of event that g2g events shows must be documented.
func TestEveryEventIsExplained(t *testing.T) {
	page, err := os.ReadFile(inManual("reference/events.md"))
	if err != nil {
		t.Fatal(err)
	}
	sources, err := tree()
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, s := range sources {
		for _, kind := range eventKinds(s) {
			found++
			if !strings.Contains(string(page), "\n| `"+kind+"` | ") {
				t.Errorf("docs/reference/events.md has no row for the event %s", kind)
			}
		}
	}
	if found < 20 {
		t.Errorf("found only %d event kinds, want at least 20: this check no longer matches the code", found)
	}
}
