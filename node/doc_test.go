package node

import (
	"go/doc"
	"go/doc/comment"
	"slices"
	"strings"
	"testing"
)

// firstBlock returns the package comment's first block of type B.
func firstBlock[B comment.Block](t *testing.T, pkg *doc.Package) (first B) {
	t.Helper()
	for _, block := range pkg.Parser().Parse(pkg.Doc).Content {
		if b, ok := block.(B); ok {
			return b
		}
	}
	t.Fatalf("the package comment has no %T", first)
	return first
}

// Each name in the package comment's first list needs an example that go test runs.
func TestCoreNamesHaveExamples(t *testing.T) {
	pkg := packageDoc(t)
	examples := map[[2]string][]*doc.Example{} // by receiver and name
	funcs := slices.Clone(pkg.Funcs)
	for _, typ := range pkg.Types {
		funcs = slices.Concat(funcs, typ.Funcs, typ.Methods)
	}
	for _, f := range funcs {
		examples[[2]string{strings.TrimPrefix(f.Recv, "*"), f.Name}] = f.Examples
	}
	for i, item := range firstBlock[*comment.List](t, pkg).Items {
		text := item.Content[0].(*comment.Paragraph).Text
		if _, ok := text[0].(*comment.DocLink); !ok {
			t.Errorf("item %d does not start with a link to a name", i+1)
		}
		for _, part := range text {
			link, ok := part.(*comment.DocLink)
			if ok && !slices.ContainsFunc(examples[[2]string{link.Recv, link.Name}], func(e *doc.Example) bool { return e.Output != "" }) {
				t.Errorf("%s has no example with output", link.Name)
			}
		}
	}
}
