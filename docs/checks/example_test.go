package checks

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
	// The value says whether the manual prints the whole file or an excerpt. The README prints only excerpts.
	whole := map[string]bool{
		"node/example/main.go":             true,
		"node/example/items/main.go":       false,
		"node/example/shards/store.go":     false,
		"node/example/admin/main.go":       false,
		"cmd/e2e/testdata/python/items.py": false,
		"cmd/e2e/testdata/python/watch.py": true,
		"cmd/e2e/testdata/python/hello.py": false,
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
			matches := isExcerpt(code, string(program))
			if whole[file] && name != "README.md" {
				matches = code == string(program)
			}
			if !matches {
				t.Errorf("the code in %s does not match %s", name, file)
			}
		}
	}
	for file := range missing {
		t.Errorf("no page has a code block for %s", file)
	}
}

// isExcerpt reports whether code occurs in program, as it is or without the indentation of a function's body.
func isExcerpt(code, program string) bool {
	unindented := strings.ReplaceAll(program, "\n\t", "\n")
	return strings.Contains(program, code) || strings.Contains(unindented, code)
}

// sourceBlock matches a code block that is copied from a file.
var sourceBlock = regexp.MustCompile("(?s)<!-- source: (\\S+) -->\n```\\w+\n(.+?)```")

// The README's Go code is an excerpt of the program that TestProgramJoinsCallsAndRestarts runs.
func TestReadmeShowsOnlyTestedCode(t *testing.T) {
	readme := readManual(t)["README.md"]
	blocks := strings.Count(readme, "```go")
	tested := strings.Count(readme, "<!-- source: node/example/main.go -->\n```go")
	if blocks == 0 || tested != blocks {
		t.Errorf("%d of the README's %d Go blocks are from node/example/main.go, want all and at least one", tested, blocks)
	}
}
