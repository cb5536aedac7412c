package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// A tree holds the declarations of one version of a module. Its own packages are type-checked
// without function bodies, which is much cheaper than compiling them. Its dependencies come from
// the build cache, which all versions share.
type tree struct {
	module     string
	importable []string // the paths of the packages that another module can import
	fset       *token.FileSet
	checked    map[string]*types.Package
	compiled   types.Importer
}

// A listing is a package as go list describes it.
type listing struct {
	ImportPath, Name, Dir, Export string
	GoFiles, Deps                 []string
	DepOnly                       bool
	Module                        struct {
		Path string
		Main bool
	}
}

func internal(path string) bool { return strings.Contains(path+"/", "/internal/") }

// load reads the importable packages of the module in dir.
func load(dir string) (*tree, error) {
	all, err := list(dir, []string{"-deps", "-json=ImportPath,Name,Dir,GoFiles,Deps,DepOnly,Module", "./..."})
	if err != nil {
		return nil, err
	}
	t := &tree{fset: token.NewFileSet(), checked: map[string]*types.Package{}}
	var needed, dependencies []string
	for _, p := range all {
		if !p.DepOnly && p.Name != "main" && len(p.GoFiles) > 0 && !internal(p.ImportPath) {
			t.module, t.importable = p.Module.Path, append(t.importable, p.ImportPath)
			needed = append(append(needed, p.ImportPath), p.Deps...)
		}
	}
	var own []listing
	for _, p := range all {
		switch {
		case !slices.Contains(needed, p.ImportPath):
		case p.Module.Main:
			own = append(own, p)
		default:
			dependencies = append(dependencies, p.ImportPath)
		}
	}
	if err := t.compile(dir, dependencies); err != nil {
		return nil, err
	}
	for _, p := range own { // go list puts a package after those that it imports
		if err := t.typeCheck(p); err != nil {
			return nil, err
		}
	}
	return t, nil
}

// compile makes the export data of the packages available to Import.
func (t *tree) compile(dir string, paths []string) error {
	packages, err := list(dir, append([]string{"-export", "-json=ImportPath,Export"}, paths...))
	if err != nil {
		return err
	}
	exports := map[string]string{}
	for _, p := range packages {
		exports[p.ImportPath] = p.Export
	}
	t.compiled = importer.ForCompiler(t.fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	return nil
}

// typeCheck makes a package available to Import from its source.
func (t *tree) typeCheck(p listing) (err error) {
	files := make([]*ast.File, len(p.GoFiles))
	for i, name := range p.GoFiles {
		if files[i], err = parser.ParseFile(t.fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution); err != nil {
			return err
		}
	}
	config := types.Config{Importer: t, IgnoreFuncBodies: true}
	t.checked[p.ImportPath], err = config.Check(p.ImportPath, t.fset, files, nil)
	return err
}

// Import implements types.Importer.
func (t *tree) Import(path string) (*types.Package, error) {
	if p := t.checked[path]; p != nil {
		return p, nil
	}
	return t.compiled.Import(path)
}

// lookup returns the object with the same package path and name as one from another tree, or nil.
func (t *tree) lookup(o types.Object) types.Object {
	if p, err := t.Import(o.Pkg().Path()); err == nil {
		return p.Scope().Lookup(o.Name())
	}
	return nil
}

// list runs go list, whose arguments must ask for JSON.
func list(dir string, args []string) ([]listing, error) {
	c := exec.Command("go", append([]string{"list"}, args...)...) //nolint:gosec // .ci/run says what is read
	c.Dir, c.Stderr = dir, os.Stderr
	out, err := c.Output()
	if err != nil {
		return nil, fmt.Errorf("go list in %s: %w", dir, err)
	}
	var packages []listing
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p listing
		if err := d.Decode(&p); err != nil {
			return nil, fmt.Errorf("decode the output of go list: %w", err)
		}
		packages = append(packages, p)
	}
	return packages, nil
}
