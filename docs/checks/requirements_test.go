package checks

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

// requirementNumbers returns the numbers that must each have one row in docs/internals/requirements.md.
func requirementNumbers() (numbers []string) {
	for _, group := range []struct {
		letter string
		last   int
	}{{"C", 5}, {"M", 21}, {"B", 15}} {
		for i := range group.last {
			numbers = append(numbers, fmt.Sprint(group.letter, i+1))
		}
	}
	return numbers
}

var testName = regexp.MustCompile("`((?:Test|Fuzz|Benchmark)[A-Z][A-Za-z0-9]*)`")

// tests returns the names of the repository's tests, fuzz targets and benchmarks.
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

// uncovered reports the numbers that lack exactly one row, and the rows that neither cite a test
// nor say that there is none.
func uncovered(page string, numbers []string) (complaints []string) {
	rows := map[string]int{}
	for line := range strings.SplitSeq(page, "\n") {
		cells := strings.Split(line, " | ")
		number := strings.TrimPrefix(cells[0], "| ")
		if !slices.Contains(numbers, number) {
			continue
		}
		rows[number]++
		last := strings.TrimSuffix(cells[len(cells)-1], " |")
		// The last of the four cells must cite a test in backquotes, or say "not yet".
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

// exists reports whether the repository has a file or directory.
func exists(name string) bool {
	_, err := os.Stat(filepath.Join(root, filepath.FromSlash(name)))
	return err == nil
}

func TestEveryRequirementHasItsRow(t *testing.T) {
	page, err := os.ReadFile(inManual("internals/requirements.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, complaint := range uncovered(string(page), requirementNumbers()) {
		t.Error(complaint)
	}
}

func TestRequirementsRuleRejectsViolations(t *testing.T) {
	page := "| C1 | a | `cmd/a.go` | `TestA`, `TestB` |\n| C2 | b | `node.Node` | nothing |\n| C3 | c | [x](y.md) | not yet |\n| C3 | c | d | not yet |\n"
	got := uncovered(page, []string{"C1", "C2", "C3", "C4"})
	want := []string{`C2 names no test, nor says "not yet"`, "C3 has 2 rows", "C4 has 0 rows"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
