package checks

import (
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
	// goTest matches the start of a go test command. The group is the directory of -C.
	goTest = regexp.MustCompile(`\bgo (?:-C (\S+) )?test `)

	// commandEnd matches what ends a command in a script, a code span or an HTML comment.
	commandEnd = regexp.MustCompile("[`\n]|; | (\\||\\|\\||&&|#|-->)( |$)")

	// wrappedSpan matches a Markdown code span with a command that continues on the next line.
	wrappedSpan = regexp.MustCompile("`[^`\n]*go test[^`\n]*\n[^`\n]+`")

	shellWord     = regexp.MustCompile(`'[^']*'|"[^"]*"|\S+`)
	shellVariable = regexp.MustCompile(`\$[\w{(@]`)
	packagePath   = regexp.MustCompile(`^\.(/[\w.-]+)*`)
	regexpGroup   = regexp.MustCompile(`\(([^()]*)\)`)
	testFunction  = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz|Example|Benchmark)\w*)\(`)
)

// A testCommand is what a go test command line selects.
type testCommand struct {
	packages []string // from the repository's root; a path that ends in ... includes those below it

	// The alternatives of -run and -fuzz, and of -bench, without their parts for subtests. Only a run can check those.
	tests, benchmarks []string
}

// parseTestCommand reads the arguments of a go test that runs in dir. It reports false for prose, and for a
// command whose packages a script computes.
func parseTestCommand(dir, args string) (c testCommand, ok bool) {
	previous := ""
	for _, word := range shellWord.FindAllString(args, -1) {
		flag, value := previous, unquote(word)
		if name, attached, found := strings.Cut(word, "="); found && strings.HasPrefix(name, "-") {
			flag, value = name, unquote(attached)
		}
		previous = word

		switch {
		case shellVariable.MatchString(value): // only a run knows it
		case flag == "-C":
			dir = value
		case flag == "-run" && (value == "^$" || value == "-"): // turns the tests off, for benchmarks or fuzzing
		case flag == "-run", flag == "-fuzz":
			c.tests = append(c.tests, functionPatterns(value)...)
		case flag == "-bench":
			c.benchmarks = functionPatterns(value)
		case inside(value, module):
			c.packages = append(c.packages, path.Clean("."+strings.TrimPrefix(value, module)))
		case packagePath.MatchString(value):
			c.packages = append(c.packages, path.Join(dir, packagePath.FindString(value)))
		}
	}

	hasPattern := len(c.tests)+len(c.benchmarks) > 0
	isLiteral := strings.HasPrefix(args, "-") && !shellVariable.MatchString(args)
	if c.packages == nil && hasPattern && isLiteral {
		c.packages = []string{path.Clean(dir)}
	}
	if !hasPattern {
		c.tests = []string{""} // every test
	}
	return c, c.packages != nil
}

// unquote removes the shell's quotes around a word.
func unquote(word string) string {
	for _, quote := range []string{`'`, `"`} {
		if inner, ok := strings.CutPrefix(word, quote); ok {
			return strings.TrimSuffix(inner, quote)
		}
	}
	return word
}

// functionPatterns returns the alternatives with which the value of -run or -bench selects functions.
func functionPatterns(value string) (patterns []string) {
	value = strings.ReplaceAll(value, `\|`, "|") // as a Markdown table escapes it
	for _, choice := range alternatives(value) {
		pattern, _, _ := strings.Cut(choice, "/")
		patterns = append(patterns, strings.TrimRight(pattern, `.,")`)) // the punctuation of a sentence or a Go string
	}
	return patterns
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

// selects reports whether one of the patterns matches a benchmark of the packages or, without benchmarks, a test.
func (x testIndex) selects(packages, patterns []string, benchmarks bool) bool {
	re, err := regexp.Compile(strings.Join(patterns, "|"))
	if err != nil || len(patterns) == 0 {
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

// problem returns why a command does not run all that it names, or "". go test passes even then.
func (x testIndex) problem(c testCommand) string {
	for _, pkg := range c.packages {
		hasTest := x.selects([]string{pkg}, c.tests, false)
		if !hasTest && !x.selects([]string{pkg}, c.benchmarks, true) {
			return "selects nothing in " + pkg
		}
	}
	for _, pattern := range c.tests {
		if !x.selects(c.packages, []string{pattern}, false) {
			return "no test matches " + pattern
		}
	}
	for _, pattern := range c.benchmarks {
		if !x.selects(c.packages, []string{pattern}, true) {
			return "no benchmark matches " + pattern
		}
	}
	return ""
}

// stale reports the problems of the go test commands in text.
func (x testIndex) stale(text string) (complaints []string) {
	text = strings.ReplaceAll(text, "\\\n", " ")
	text = wrappedSpan.ReplaceAllStringFunc(text, func(span string) string { return strings.ReplaceAll(span, "\n", " ") })

	for _, at := range goTest.FindAllStringIndex(text, -1) {
		start := text[at[0]:at[1]]
		dir := goTest.FindStringSubmatch(start)[1]
		args := commandEnd.Split(text[at[1]:], 2)[0]
		c, ok := parseTestCommand(dir, args)
		if !ok {
			continue
		}
		if why := x.problem(c); why != "" {
			complaints = append(complaints, start+args+": "+why)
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
		if !strings.Contains(files[name], "go test") && !strings.Contains(files[name], "go -C") {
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
		"go test ./a -run 'TestOne/(a|b)' | tee ./log":     "",
		"go test -C a/b -run Three":                        "",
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
		"go test ./a -run '^Test(One|Six)$'": "no test matches ^TestSix$",
		"go test ./a -run 'One/sub|Six'":     "no test matches Six",
		"go test ./a -run Six -bench One":    "no test matches Six",
		"go test ./a -run One -bench Six":    "no benchmark matches Six",
		"go test ./a -run '^$' -fuzz Six":    "selects nothing in a",
		"go test ./a \\\n\t-run Six":         "selects nothing in a",
		"Run `go test ./a\n-run Six` now.":   "selects nothing in a",
		"go test ./a && go test ./empty":     "selects nothing in empty",
		`go test $flags "./empty"`:           "selects nothing in empty",
		"go test " + module + "/empty":       "selects nothing in empty",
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
