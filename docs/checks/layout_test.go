package checks

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// topLevel lists everything that the repository's root may hold, apart from dot files (mission C3).
var topLevel = []string{"LICENSE", "README.md", "cmd", "docs", "go.mod", "go.sum", "main.go", "node", "pki", "proto", "tui"}

// misplaced reports the layout violations in a list of the repository's file paths.
func misplaced(files []string) []string {
	var complaints, names []string
	for _, file := range files {
		name, _, _ := strings.Cut(file, "/")
		if slices.Contains(names, name) {
			continue
		}
		names = append(names, name)
		if !strings.HasPrefix(name, ".") && !slices.Contains(topLevel, name) {
			complaints = append(complaints, name+" is not allowed at the top level")
		}
	}
	for _, name := range topLevel {
		if !slices.Contains(names, name) {
			complaints = append(complaints, name+" is missing at the top level")
		}
	}
	return complaints
}

// The repository's root holds exactly the entries of topLevel. The test asks git for the files, because untracked ones, such
// as logs and binaries, are not part of the repository.
func TestTopLevelHasOnlyAllowedEntries(t *testing.T) {
	if !exists(".git") {
		testenv.Missing(t, "the source tree is not a git clone")
	}
	testenv.NeedPrograms(t, "git")
	files, err := exec.Command("git", "-C", root, "ls-files", "-z").Output()
	if err != nil {
		t.Fatalf("git ls-files: %v", err)
	}
	for _, complaint := range misplaced(strings.Split(strings.TrimSuffix(string(files), "\x00"), "\x00")) {
		t.Error(complaint)
	}
}

// testDirectories hold only tests. A source file in one would make it a package that programs can import.
var testDirectories = []string{"cmd/e2e", "cmd/integration", "docs/checks", "node/integration", "node/internal/checks"}

func onlyTests(s source) []string {
	if s.test() || !slices.Contains(testDirectories, s.pkg()) {
		return nil
	}
	return []string{s.complain(s.file.Name, "this directory may hold only tests")}
}

func TestTestDirectoriesHoldOnlyTests(t *testing.T) {
	checkRepository(t, onlyTests)
	checkSamples(t, onlyTests, []sample{
		{"node/integration/a_test.go", "package a", nil},
		{"node/integration/a.go", "package a", []string{"node/integration/a.go:1: this directory may hold only tests"}},
	})
}

// node/README.md maps its directory, so it must link every subdirectory and nothing that is missing.
func TestNodeReadmeLinksEveryDirectory(t *testing.T) {
	const readme = "node/README.md"
	repository := os.DirFS(root)
	text, err := fs.ReadFile(repository, readme)
	if err != nil {
		t.Fatal(err)
	}
	targets := manual{readme: string(text)}.targets(readme)
	for _, target := range targets {
		if !exists(target[0]) {
			t.Errorf("%s: there is no %s", readme, target[0])
		}
	}

	entries, err := fs.ReadDir(repository, "node")
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range entries {
		dir := "node/" + entry.Name()
		isPackage := entry.IsDir() && entry.Name() != "testdata" && !strings.HasPrefix(entry.Name(), ".")
		if isPackage && !slices.Contains(targets, [2]string{dir, ""}) {
			t.Errorf("%s does not link %s", readme, dir)
		}
	}
}

// CI must begin with the same test command that the README gives.
func TestCIRunsTheTestsAsTheReadmeSays(t *testing.T) {
	const command = "go test ./..."
	script, err := os.ReadFile(filepath.Join(root, ".ci", "run"))
	if err != nil {
		t.Fatal(err)
	}
	readme, err := os.ReadFile(filepath.Join(root, "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(readme), "\n"+command+"\n") {
		t.Errorf("README.md does not name %q", command)
	}
	if !strings.Contains(string(script), "\nquick() { with_mac_tmpdir "+command+"; }\n") || !strings.Contains(string(script), "\n\tstep quick\n") {
		t.Errorf(".ci/run does not run %q", command)
	}
}

func TestLayoutRuleRejectsViolations(t *testing.T) {
	got := misplaced([]string{
		".ci/run", "LICENSE", "Makefile", "cmd/a.go", "cmd/b.go", "docs/a.md", "go.mod", "go.sum", "internal/a/b.go", "main.go", "node/a.go", "pki/a.go",
		"proto/a.proto", "tui/a.go",
	})
	want := []string{
		"Makefile is not allowed at the top level",
		"internal is not allowed at the top level",
		"README.md is missing at the top level",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// .gitattributes must turn off the conversion of line endings. A default clone on Windows would otherwise convert those of
// scripts, templates and expected output.
func TestGitKeepsLineEndings(t *testing.T) {
	attributes, err := os.ReadFile(filepath.Join(root, ".gitattributes"))
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Contains(strings.Split(string(attributes), "\n"), "* -text") {
		t.Errorf(".gitattributes lacks the line %q", "* -text")
	}
}
