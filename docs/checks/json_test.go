package checks

import (
	"go/ast"
	"slices"
	"strings"
	"testing"
)

// jsonTags requires a JSON tag on every exported field of a struct that commands print, so that
// exporting a field cannot add a key by accident. A struct counts as printed if it has a JSON tag
// or embeds a view.
func jsonTags(s source) []string {
	if s.test() || !inside(s.pkg(), "cmd") {
		return nil
	}
	tagged := func(f *ast.Field) bool { return f.Tag != nil && strings.Contains(f.Tag.Value, `json:"`) }
	printed := func(f *ast.Field) bool {
		return tagged(f) || len(f.Names) == 0 && strings.HasSuffix(lastName(f.Type), "View")
	}
	var complaints []string
	for n := range ast.Preorder(s.file) {
		view, ok := n.(*ast.StructType)
		if !ok || !slices.ContainsFunc(view.Fields.List, printed) {
			continue
		}
		for _, f := range view.Fields.List {
			if i := slices.IndexFunc(f.Names, (*ast.Ident).IsExported); i >= 0 && !tagged(f) {
				complaints = append(complaints, s.complain(f, "%s has no JSON tag", f.Names[i]))
			}
		}
	}
	return complaints
}

func TestJSONViewsTagEveryField(t *testing.T) { checkRepository(t, jsonTags) }

func TestJSONTagRuleRejectsViolations(t *testing.T) {
	want := []string{"cmd/a.go:1: B has no JSON tag"}
	checkSamples(t, jsonTags, []sample{
		{"cmd/a.go", "package a; type v struct { A int `json:\"a\"`; B int }", want},
		{"cmd/a.go", "package a; type v struct { api.PeerView; B int }", want},
		{"cmd/a.go", "package a; type v struct { A int `json:\"a\"`; B int `json:\"-\"`; c int }", nil},
		{"cmd/a.go", "package a; type options struct { A, B int }", nil},
	})
}
