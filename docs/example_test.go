package docs_test

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestPagesShowTheExamples checks that each page links its example programs, which other tests run,
// and that the code it prints matches them. The code block follows a <!-- source: PATH --> comment.
func TestPagesShowTheExamples(t *testing.T) {
	// The value says whether the manual prints the whole file or an excerpt.
	whole := map[string]bool{
		"node/example/main.go":             true,
		"node/example/items/main.go":       false,
		"node/example/ring/main.go":        false,
		"node/example/admin/main.go":       false,
		"cmd/e2e/testdata/python/items.py": false,
		"cmd/e2e/testdata/python/watch.py": true,
		"cmd/e2e/testdata/python/hello.py": true,
	}
	missing := maps.Clone(whole)
	m := readManual(t)
	for name, page := range m {
		for _, block := range sourceBlock.FindAllStringSubmatch(page, -1) {
			file, code := block[1], block[2]
			delete(missing, file)
			program, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(file)))
			if err != nil {
				t.Fatal(err)
			}
			if !slices.Contains(m.targets(name), [2]string{file, ""}) {
				t.Errorf("%s does not link %s", name, file)
			}
			// A whole file must be equal, and an excerpt must occur in its file.
			if whole[file] && code != string(program) || !strings.Contains(string(program), code) {
				t.Errorf("the code in %s does not match %s", name, file)
			}
		}
	}
	for file := range missing {
		t.Errorf("no page has a code block for %s", file)
	}
}

// sourceBlock matches a code block that is copied from a file.
var sourceBlock = regexp.MustCompile("(?s)<!-- source: (\\S+) -->\n```\\w+\n(.+?)```")

// TestPageHasEveryCall checks that api.md lists every method of the admin API.
func TestPageHasEveryCall(t *testing.T) {
	page, err := os.ReadFile("reference/api.md")
	if err != nil {
		t.Fatal(err)
	}
	proto, err := os.ReadFile(filepath.Join(root, "proto", "adminpb", "admin.proto"))
	if err != nil {
		t.Fatal(err)
	}
	calls := strings.Split(string(proto), "\n  rpc ")[1:]
	for _, call := range calls {
		if name, _, _ := strings.Cut(call, "("); !strings.Contains(string(page), "`"+name+"`") {
			t.Errorf("docs/reference/api.md does not have %s", name)
		}
	}
	if len(calls) < 25 {
		t.Errorf("found only %d RPCs in admin.proto, want at least 25", len(calls))
	}
}
