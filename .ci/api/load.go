package main

import (
	"errors"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"strings"
)

// load compiles the packages of a tree, each given as ./DIR, and returns their exported
// declarations and the path of their module.
func load(tree string, packages []string) (public []*types.Package, module string, err error) {
	compiled, err := list(tree, append([]string{"-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}"}, packages...))
	if err != nil {
		return nil, "", err
	}
	exports := map[string]string{}
	for _, line := range compiled {
		path, file, _ := strings.Cut(line, " ")
		exports[path] = file
	}
	named, err := list(tree, append([]string{"-f", "{{.ImportPath}} {{.Module.Path}}"}, packages...))
	if err != nil {
		return nil, "", err
	}
	reader := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	for _, line := range named {
		path, of, _ := strings.Cut(line, " ")
		p, err := reader.Import(path)
		if err != nil {
			return nil, "", fmt.Errorf("read what %s exports: %w", path, err)
		}
		public, module = append(public, p), of
	}
	return public, module, nil
}

// list returns the lines that go list prints.
func list(tree string, args []string) ([]string, error) {
	c := exec.Command("go", append([]string{"list"}, args...)...) //nolint:gosec // .ci/run says what is read
	c.Dir, c.Stderr = tree, os.Stderr
	out, err := c.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c, err)
	}
	text := strings.TrimSpace(string(out))
	if text == "" {
		return nil, errors.New("go list found no package")
	}
	return strings.Split(text, "\n"), nil
}
