package checks

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

const (
	root   = "../.."                  // the repository, relative to this package's directory
	module = "github.com/g2g-net/g2g" // as in go.mod
)

// inManual returns the path of a file of the manual, given its name within docs.
func inManual(name string) string { return filepath.Join(root, "docs", filepath.FromSlash(name)) }

// A source is one parsed Go file of the repository.
type source struct {
	fset *token.FileSet
	file *ast.File
	path string // from the repository's root, with slashes
}

// pkg returns the file's package: its import path without the module, or "" for main.
func (s source) pkg() string {
	if dir := path.Dir(s.path); dir != "." {
		return dir
	}
	return ""
}

func (s source) test() bool { return strings.HasSuffix(s.path, "_test.go") }

func (s source) generated() bool { return ast.IsGenerated(s.file) }

// complain formats a complaint about a node of the file's syntax tree.
func (s source) complain(n ast.Node, format string, args ...any) string {
	return fmt.Sprintf("%s:%d: %s", s.path, s.fset.Position(n.Pos()).Line, fmt.Sprintf(format, args...))
}

// names maps the name by which the file calls each package to the package's import path.
func (s source) names() map[string]string {
	names := make(map[string]string)
	for _, spec := range s.file.Imports {
		whole := importPath(spec)
		name := path.Base(whole)
		if version := strings.TrimPrefix(name, "v"); version != name && strings.Trim(version, "0123456789") == "" {
			name = path.Base(path.Dir(whole)) // math/rand/v2 is rand
		}
		if spec.Name != nil {
			name = spec.Name.Name
		}
		names[name] = whole
	}
	return names
}

func importPath(spec *ast.ImportSpec) string {
	whole, err := strconv.Unquote(spec.Path.Value)
	if err != nil {
		panic(err) // the parser has accepted it
	}
	return whole
}

func parse(name, text string) (source, error) {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, name, text, parser.ParseComments)
	return source{fset: fset, file: file, path: name}, err
}

// tree parses every Go file of the repository once, in path order, regardless of build tags.
var tree = sync.OnceValues(func() ([]source, error) {
	var sources []source
	err := walk(func(name string) error {
		if path.Ext(name) != ".go" {
			return nil
		}
		text, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(name)))
		if err != nil {
			return err
		}
		s, err := parse(name, string(text))
		sources = append(sources, s)
		return err
	})
	return sources, err
})

// walk calls visit for every file of the repository, except those in hidden directories.
func walk(visit func(name string) error) error {
	return fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case !entry.IsDir():
			return visit(name)
		case name != "." && strings.HasPrefix(entry.Name(), "."):
			return fs.SkipDir
		}
		return nil
	})
}

// A rule finds what is wrong with one file.
type rule func(source) []string

// checkRepository applies a rule to every file of the repository.
func checkRepository(t *testing.T, r rule) {
	t.Helper()
	sources, err := tree()
	if err != nil {
		t.Fatal(err)
	}
	if len(sources) == 0 {
		t.Fatal("no Go file found: the rule has checked nothing")
	}
	for _, s := range sources {
		for _, complaint := range r(s) {
			t.Error(complaint)
		}
	}
}

// A sample is a file that violates a rule, or nearly does, with the expected complaints.
type sample struct {
	path, text string
	want       []string
}

// checkSamples checks that a rule produces the expected complaints for each sample.
func checkSamples(t *testing.T, r rule, samples []sample) {
	t.Helper()
	for _, c := range samples {
		s, err := parse(c.path, c.text)
		if err != nil {
			t.Fatalf("%s: %v", c.path, err)
		}
		if got := r(s); !slices.Equal(got, c.want) {
			t.Errorf("complaints for\n%s\n got  %q\n want %q", c.text, got, c.want)
		}
	}
}
