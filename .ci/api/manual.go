package main

import (
	"go/types"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
)

const changelogFile = "docs/changelog.md"

// mainPackage is the package whose names the manual also writes without a qualifier.
const mainPackage = "node"

var (
	// markdownCode matches a fenced block, with its language, or a code span.
	markdownCode = regexp.MustCompile("(?s)```(\\w*)\n.*?```|`[^`]+`")
	firstCell    = regexp.MustCompile(`(?m)^\|[^|]*`)
	selector     = regexp.MustCompile(`\w+(\.\w+)*`)
)

// A manual is the set of identifiers in some Go code, and of the pairs of them that a dot joins.
type manual map[string]bool

// shows reports whether the manual names a package-level object.
func (m manual) shows(o types.Object) bool {
	return m[qualified(o)] || o.Pkg().Name() == mainPackage && m[o.Name()]
}

// showsMember reports whether the manual names a field or method. Fragments of code do not reveal its type, so any counts.
func (m manual) showsMember(name string) bool { return m[name] }

func (m manual) addCode(code string) {
	for _, dotted := range selector.FindAllString(code, -1) {
		words := strings.Split(dotted, ".")
		for i, word := range words {
			m[word] = true
			if i > 0 {
				m[words[i-1]+"."+word] = true
			}
		}
	}
}

// addMarkdown adds a page's code spans and blocks of Go.
func (m manual) addMarkdown(page string) {
	for _, match := range markdownCode.FindAllStringSubmatch(page, -1) {
		code, language := match[0], match[1]
		if language == "go" || !strings.HasPrefix(code, "```") {
			m.addCode(code)
		}
	}
}

// readManual reads what a tree shows to users: the README, the pages outside docs/internals, and the examples.
func readManual(dir string) (manual, error) {
	m, tree := manual{}, os.DirFS(dir)
	err := fs.WalkDir(tree, ".", func(name string, _ fs.DirEntry, err error) error {
		inManual := name == "README.md" || strings.HasPrefix(name, "docs/") && !strings.HasPrefix(name, "docs/internals/")
		isPage := inManual && path.Ext(name) == ".md"
		isProgram := strings.HasPrefix(name, "node/example/") && path.Ext(name) == ".go" && !strings.HasSuffix(name, "_test.go")
		isExample := isProgram || name == "node/example_test.go"
		if err != nil || !isPage && !isExample {
			return err
		}

		text, err := fs.ReadFile(tree, name)
		if isPage {
			m.addMarkdown(string(text))
		} else {
			m.addCode(string(text))
		}
		return err
	})
	return m, err
}

// readChangelog reads the changes in the changelog's section on the newest release. It skips their upgrade steps, which
// name what stays.
func readChangelog(dir string) (manual, error) {
	text, err := fs.ReadFile(os.DirFS(dir), changelogFile)
	_, sections, _ := strings.Cut(string(text), "\n## ")
	newest, _, _ := strings.Cut(sections, "\n## ")

	m := manual{}
	for _, row := range firstCell.FindAllString(newest, -1) {
		m.addMarkdown(row)
	}
	return m, err
}

// lastTwo returns the last two elements of a dotted name, by which the changelog names it.
func lastTwo(name string) string {
	words := strings.Split(name, ".")
	return strings.Join(words[len(words)-2:], ".")
}
