package docs_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestPagesShowTheExamples checks that each page links its example programs, which other tests run,
// and that the code it prints matches them. The code block follows a <!-- source: PATH --> comment.
func TestPagesShowTheExamples(t *testing.T) {
	for _, example := range []struct {
		page, language, program string
		whole                   bool // the page prints the whole file, not an excerpt
	}{
		{"programs.md", "go", "node/example/main.go", true},
		{"programs.md", "go", "node/example/items/main.go", false},
		{"programs.md", "go", "node/example/ring/main.go", false},
		{"programs.md", "python", "cmd/e2e/testdata/python/items.py", false},
		{"api.md", "python", "cmd/e2e/testdata/python/watch.py", true},
		{"api.md", "go", "node/example/admin/main.go", false},
		{"services.md", "python", "cmd/e2e/testdata/python/hello.py", true},
	} {
		page, err := os.ReadFile(example.page)
		if err != nil {
			t.Fatal(err)
		}
		program, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(example.program)))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(page), "](../"+example.program+")") {
			t.Errorf("docs/%s does not link %s", example.page, example.program)
		}
		_, rest, _ := strings.Cut(string(page), "<!-- source: "+example.program+" -->\n```"+example.language+"\n")
		code, _, _ := strings.Cut(rest, "```")
		switch {
		case code == "":
			t.Errorf("docs/%s has no code block for %s", example.page, example.program)
		case example.whole && code != string(program), !strings.Contains(string(program), code):
			t.Errorf("the code in docs/%s does not match %s", example.page, example.program)
		}
	}
}

// TestPageHasEveryCall checks that api.md lists every method of the admin API.
func TestPageHasEveryCall(t *testing.T) {
	page, err := os.ReadFile("api.md")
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
			t.Errorf("docs/api.md does not have %s", name)
		}
	}
	if len(calls) < 25 {
		t.Errorf("%d calls", len(calls))
	}
}
