package docs_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The programs that the pages print are those that tests run.
func TestPagesShowTheExamples(t *testing.T) {
	for _, example := range []struct{ page, language, program string }{
		{"programs.md", "go", "node/example/main.go"},
		{"api.md", "go", "node/example/admin/main.go"},
		{"api.md", "python", "cmd/e2e/testdata/python/watch.py"},
		{"programs.md", "go", "node/example/items/main.go"},
		{"programs.md", "go", "node/example/ring/main.go"},
		{"programs.md", "python", "cmd/e2e/testdata/python/items.py"},
		{"services.md", "python", "cmd/e2e/testdata/python/hello.py"},
	} {
		page, err := os.ReadFile(example.page)
		if err != nil {
			t.Fatal(err)
		}
		program, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(example.program)))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(page), "```"+example.language+"\n"+string(program)+"```") {
			t.Errorf("docs/%s shows another program than %s", example.page, example.program)
		}
	}
}

// A program finds every call of the admin API on its page.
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
