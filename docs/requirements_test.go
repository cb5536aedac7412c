package docs_test

import (
	"fmt"
	"go/ast"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// asked are the numbers that docs/requirements.md has one row for.
func asked() (numbers []string) {
	for _, group := range []struct {
		letter string
		last   int
	}{{"C", 5}, {"M", 21}, {"B", 6}} {
		for i := range group.last {
			numbers = append(numbers, fmt.Sprint(group.letter, i+1))
		}
	}
	return numbers
}

var testName = regexp.MustCompile("`((?:Test|Fuzz|Benchmark)[A-Z][A-Za-z0-9]*)`")

// tests are the names of the tests, fuzz targets and benchmarks of the repository.
func tests(t *testing.T) map[string]bool {
	t.Helper()
	sources, err := tree()
	if err != nil {
		t.Fatal(err)
	}
	names := map[string]bool{}
	for _, s := range sources {
		if !s.test() {
			continue
		}
		for _, decl := range s.file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && f.Recv == nil {
				names[f.Name.Name] = true
			}
		}
	}
	return names
}

// unasked says which numbers do not have exactly one row, and which rows show no test and do not say that there is none.
func unasked(page string, numbers []string) (complaints []string) {
	rows := map[string]int{}
	for _, line := range strings.Split(page, "\n") {
		cells := strings.Split(line, " | ")
		number := strings.TrimPrefix(cells[0], "| ")
		if !slices.Contains(numbers, number) {
			continue
		}
		rows[number]++
		last := strings.TrimSuffix(cells[len(cells)-1], " |")
		if len(cells) != 4 || !strings.Contains(last, "`") && last != "not yet" {
			complaints = append(complaints, number+" names no test, nor says \"not yet\"")
		}
	}
	for _, number := range numbers {
		if rows[number] != 1 {
			complaints = append(complaints, fmt.Sprintf("%s has %d rows", number, rows[number]))
		}
	}
	return complaints
}

// exists tells whether the repository has a file or folder.
func exists(name string) bool {
	_, err := os.Stat(filepath.Join(root, filepath.FromSlash(name)))
	return err == nil
}

func TestEveryRequirementHasItsRow(t *testing.T) {
	page, err := os.ReadFile("requirements.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, complaint := range unasked(string(page), asked()) {
		t.Error(complaint)
	}
}

func TestRequirementsRuleBites(t *testing.T) {
	page := "| C1 | a | `cmd/a.go` | `TestA`, `TestB` |\n| C2 | b | `node.Node` | nothing |\n| C3 | c | [x](y.md) | not yet |\n| C3 | c | d | not yet |\n"
	got := unasked(page, []string{"C1", "C2", "C3", "C4"})
	want := []string{`C2 names no test, nor says "not yet"`, "C3 has 2 rows", "C4 has 0 rows"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
