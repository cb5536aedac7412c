package checks

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// goTest matches a go test command up to the end of its line or code span. The groups are the directory of -C
	// and the arguments.
	goTest = regexp.MustCompile("\\bgo (?:-C (\\S+) )?test ([-.\"][^`\n]*)")

	shellWord     = regexp.MustCompile(`'[^']*'|"[^"]*"|\S+`)
	shellVariable = regexp.MustCompile(`\$[\w{(@]`)
	packagePath   = regexp.MustCompile(`^\.(/[\w.-]+)*`)
	regexpGroup   = regexp.MustCompile(`\(([^()]*)\)`)
	testFunction  = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz|Example|Benchmark)\w*)\(`)

	// commandEnds are the words that end a command in a shell or in an HTML comment.
	commandEnds = []string{"|", "||", "&&", "#", "-->"}
)

// A testCommand is what a go test command line selects.
type testCommand struct {
	packages   []string // from the repository's root; a path that ends in ... includes those below it
	run, bench string   // the patterns, without their parts for subtests
}

// parseTestCommand reads the arguments of a go test that runs in dir. It reports false for prose, and for a
// command whose packages a script computes, which cannot be out of date.
func parseTestCommand(dir, args string) (c testCommand, ok bool) {
	words := shellWord.FindAllString(args, -1)
	if end := slices.IndexFunc(words, func(w string) bool { return slices.Contains(commandEnds, w) }); end >= 0 {
		words = words[:end]
	}

	previous := ""
	for _, word := range words {
		switch {
		case previous == "-run":
			c.run = topLevelPattern(word)
		case previous == "-bench":
			c.bench = topLevelPattern(word)
		case strings.HasPrefix(word, "-run="):
			c.run = topLevelPattern(strings.TrimPrefix(word, "-run="))
		case strings.HasPrefix(word, "-bench="):
			c.bench = topLevelPattern(strings.TrimPrefix(word, "-bench="))
		case packagePath.MatchString(word):
			c.packages = append(c.packages, path.Join(dir, packagePath.FindString(word)))
		}
		previous = word
	}

	hasPattern := c.run != "" || c.bench != ""
	if c.packages == nil && hasPattern && !shellVariable.MatchString(args) {
		c.packages = []string{path.Clean(dir)}
	}
	return c, c.packages != nil
}

// topLevelPattern returns the part of a -run or -bench argument that selects functions.
func topLevelPattern(word string) string {
	if strings.HasPrefix(word, "'") || strings.HasPrefix(word, `"`) {
		word = word[1 : len(word)-1]
	} else {
		word = strings.TrimRight(word, `.,;")`) // the punctuation of a sentence or a Go string
	}
	word = strings.ReplaceAll(word, `\|`, "|") // as a Markdown table escapes it
	pattern, _, _ := strings.Cut(word, "/")
	return pattern
}

// alternatives expands a pattern such as "A(B|C)|D" into those that it combines.
func alternatives(pattern string) (all []string) {
	group := regexpGroup.FindStringSubmatchIndex(pattern)
	if group == nil {
		return strings.Split(pattern, "|")
	}
	for choice := range strings.SplitSeq(pattern[group[2]:group[3]], "|") {
		all = append(all, alternatives(pattern[:group[0]]+choice+pattern[group[1]:])...)
	}
	return all
}

// A testIndex maps each directory to the names of its tests, examples, fuzz targets and benchmarks.
type testIndex map[string][]string

// selects reports whether the pattern matches a benchmark of one of the packages or, without benchmarks, a test.
func (x testIndex) selects(packages []string, pattern string, benchmarks bool) bool {
	re, err := regexp.Compile(pattern)
	if err != nil {
		return false
	}
	matches := func(name string) bool {
		return name != "TestMain" && strings.HasPrefix(name, "Benchmark") == benchmarks && re.MatchString(name)
	}

	for dir, names := range x {
		named := slices.ContainsFunc(packages, func(pkg string) bool {
			parent, recursive := strings.CutSuffix(pkg, "...")
			return dir == pkg || recursive && strings.HasPrefix(dir+"/", parent)
		})
		if named && slices.ContainsFunc(names, matches) {
			return true
		}
	}
	return false
}

// stale reports the go test commands in text that name a package without a selected test, or whose pattern has
// an alternative that selects nothing. go test passes in both cases.
func (x testIndex) stale(text string) (complaints []string) {
	for _, m := range goTest.FindAllStringSubmatch(text, -1) {
		c, ok := parseTestCommand(m[1], m[2])
		if !ok {
			continue
		}

		// A command that runs benchmarks has -run only to turn the tests off.
		pattern, benchmarks := c.run, c.bench != ""
		if benchmarks {
			pattern = c.bench
		}

		for _, pkg := range c.packages {
			if !x.selects([]string{pkg}, pattern, benchmarks) {
				complaints = append(complaints, fmt.Sprintf("%s: selects nothing in %s", m[0], pkg))
			}
		}
		if choices := alternatives(pattern); len(choices) > 1 {
			for _, choice := range choices {
				if !x.selects(c.packages, choice, benchmarks) {
					complaints = append(complaints, fmt.Sprintf("%s: nothing matches %s", m[0], choice))
				}
			}
		}
	}
	return complaints
}

// commandFiles returns the text of the files that can hold a command: pages, Go source, scripts and workflows.
func commandFiles(t *testing.T) map[string]string {
	t.Helper()
	repository, files := os.DirFS(root), map[string]string{}
	err := fs.WalkDir(repository, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case name == ".git" && entry.IsDir():
			return fs.SkipDir
		case !entry.Type().IsRegular():
			return nil
		case !inside(name, ".ci") && !slices.Contains([]string{".md", ".go", ".sh", ".yml"}, path.Ext(name)):
			return nil
		}
		text, err := fs.ReadFile(repository, name)
		files[name] = string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// After a test has moved or been renamed, a command that names it would pass without running it.
func TestGoTestCommandsSelectTests(t *testing.T) {
	files := commandFiles(t)
	index := testIndex{}
	for name, text := range files {
		if !strings.HasSuffix(name, "_test.go") {
			continue
		}
		for _, m := range testFunction.FindAllStringSubmatch(text, -1) {
			index[path.Dir(name)] = append(index[path.Dir(name)], m[1])
		}
	}

	for _, name := range []string{".ci/run", "docs/internals/contributing.md"} {
		if !goTest.MatchString(files[name]) {
			t.Errorf("found no go test command in %s", name)
		}
	}

	delete(files, "docs/checks/test_commands_test.go") // samples of stale commands
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if !strings.Contains(files[name], " test ") {
			continue // most files have no command, and the pattern is slow
		}
		for _, complaint := range index.stale(files[name]) {
			t.Errorf("%s: %s", name, complaint)
		}
	}
}

func TestGoTestRuleRejectsViolations(t *testing.T) {
	index := testIndex{
		"a":     {"TestMain", "TestOne", "TestTwo", "BenchmarkOne"},
		"a/b":   {"TestThree"},
		"empty": {"TestMain"},
		".ci/m": {"TestFour"},
	}
	// Each text maps to the end of the one complaint about it, or to "" if it is allowed.
	for text, want := range map[string]string{
		"go test ./...":                                    "",
		"go test ./a/... -run Three":                       "",
		"go test -v ./a ./a/b -run 'One|Three' -update":    "",
		"| `go test ./a -run 'One\\|Two'` | ./empty |":     "",
		"See go test ./a -run TestOne.":                    "",
		"go test ./a -run 'TestOne/sub|test' | tee ./log":  "",
		"go test ./a -run '^$' -bench One":                 "",
		"go -C .ci/m test -run 'Four$'":                    "",
		`go test -run "$pattern" $packages`:                "",
		"go test -v prints the reason, but go test skips.": "",

		"go test ./empty":                    "selects nothing in empty",
		"go test ./gone/...":                 "selects nothing in gone/...",
		"X=1 go test ./a -run TestThree":     "selects nothing in a",
		"go test -run=TestThree ./a":         "selects nothing in a",
		"go test ./a -run BenchmarkOne":      "selects nothing in a",
		"go test ./a -bench Two":             "selects nothing in a",
		"go test ./a -run 'One('":            "selects nothing in a",
		"windows-go test ./a ./a/b -run One": "selects nothing in a/b",
		"go -C .ci/m test -run One":          "selects nothing in .ci/m",
		"go test -run One":                   "selects nothing in .",
		"go test ./a -run '^Test(One|Six)$'": "nothing matches ^TestSix$",
	} {
		got := index.stale(text)
		switch {
		case want == "" && len(got) > 0:
			t.Errorf("%s: got %q, want no complaint", text, got)
		case want != "" && (len(got) != 1 || !strings.HasSuffix(got[0], ": "+want)):
			t.Errorf("%s: got %q, want one complaint that ends in %q", text, got, want)
		}
	}
}
