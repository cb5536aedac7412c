package node

import (
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

// go doc does not expand aliases, so the comment of each alias must link to its target.
// It must also name the target's exported fields.
func TestAliasDocs(t *testing.T) {
	targets := map[string]any{
		"Config": new(Config), "ID": new(ID), "Mode": new(Mode), "Query": new(Query), "AllowList": new(AllowList),
	}
	for _, typ := range packageDoc(t).Types {
		spec := typ.Decl.Specs[0].(*ast.TypeSpec)
		if !spec.Assign.IsValid() { // not an alias
			continue
		}
		target, ok := targets[typ.Name]
		if !ok {
			t.Errorf("add the alias %s to this test", typ.Name)
			continue
		}
		delete(targets, typ.Name)
		sel := spec.Type.(*ast.SelectorExpr)
		if link := "[" + sel.X.(*ast.Ident).Name + "." + sel.Sel.Name + "]"; !strings.Contains(typ.Doc, link) {
			t.Errorf("the comment of %s does not link to %s", typ.Name, link)
		}
		for _, pattern := range docPatterns(reflect.TypeOf(target).Elem()) {
			if !regexp.MustCompile(pattern).MatchString(typ.Doc) {
				t.Errorf("the comment of %s does not match %s", typ.Name, pattern)
			}
		}
	}
	for name := range targets {
		t.Errorf("%s must remain an alias", name)
	}
}

// docPatterns returns the regular expressions that the comment of an alias for typ must match.
func docPatterns(typ reflect.Type) (patterns []string) {
	if typ.Kind() == reflect.Struct {
		for _, field := range reflect.VisibleFields(typ) {
			if field.IsExported() {
				patterns = append(patterns, `\b`+field.Name+`\b`)
			}
		}
	}
	return patterns
}

// packageDoc parses this package's documentation, including its examples.
func packageDoc(t *testing.T) *doc.Package {
	t.Helper()
	names, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	fset := token.NewFileSet()
	files := make([]*ast.File, len(names))
	for i, name := range names {
		if files[i], err = parser.ParseFile(fset, name, nil, parser.ParseComments); err != nil {
			t.Fatal(err)
		}
	}
	pkg, err := doc.NewFromFiles(fset, files, "node")
	if err != nil {
		t.Fatal(err)
	}
	return pkg
}
