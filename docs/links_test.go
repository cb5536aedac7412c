package docs_test

import (
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	fences   = regexp.MustCompile("(?s)```.*?```")
	headings = regexp.MustCompile(`(?m)^#+ +(.+)$`)
	links    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	unslug   = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
)

// A manual maps the path of each page to its text.
type manual map[string]string

func readManual(t *testing.T) manual {
	t.Helper()
	guides, _ := filepath.Glob("*.md") // Glob fails only on a malformed pattern.
	others, _ := filepath.Glob("*/*.md")
	m := manual{}
	for _, name := range slices.Concat(guides, others, []string{"../README.md"}) {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		m[path.Join("docs", filepath.ToSlash(name))] = string(text)
	}
	return m
}

// anchors returns the link anchors that GitHub generates for the headings of a page.
func anchors(page string) []string {
	var names []string
	for _, m := range headings.FindAllStringSubmatch(fences.ReplaceAllString(page, ""), -1) {
		heading := links.ReplaceAllString(m[1], "]")
		name := strings.ReplaceAll(unslug.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
		unique := name
		for i := 1; slices.Contains(names, unique); i++ {
			unique = fmt.Sprint(name, "-", i)
		}
		names = append(names, unique)
	}
	return names
}

// targets returns the files and anchors within the repository that a page links to.
func (m manual) targets(name string) (found [][2]string) {
	for _, l := range links.FindAllStringSubmatch(fences.ReplaceAllString(m[name], ""), -1) {
		if strings.Contains(l[1], "://") {
			continue
		}
		file, anchor, _ := strings.Cut(l[1], "#")
		if file == "" {
			file = path.Base(name)
		}
		found = append(found, [2]string{path.Join(path.Dir(name), file), anchor})
	}
	return found
}

// broken reports the links to missing files or headings, and the pages that the README does not
// link to.
func (m manual) broken(exists func(string) bool) (complaints []string) {
	for _, name := range slices.Sorted(maps.Keys(m)) {
		for _, target := range m.targets(name) {
			file, anchor := target[0], target[1]
			if page, ok := m[file]; ok && anchor != "" && !slices.Contains(anchors(page), anchor) {
				complaints = append(complaints, fmt.Sprintf("%s: %s has no heading #%s", name, file, anchor))
			} else if !ok && !exists(file) {
				complaints = append(complaints, fmt.Sprintf("%s: there is no %s", name, file))
			}
		}
	}
	contents := m.targets("README.md")
	for _, name := range slices.Sorted(maps.Keys(m)) {
		if name != "README.md" && !slices.Contains(contents, [2]string{name, ""}) {
			complaints = append(complaints, "README.md does not link "+name)
		}
	}
	return complaints
}

func TestLinksOfThePagesHold(t *testing.T) {
	for _, complaint := range readManual(t).broken(exists) {
		t.Error(complaint)
	}
}

// Every test that a page cites must exist.
func TestPagesNameTestsThatExist(t *testing.T) {
	known := tests(t)
	for name, page := range readManual(t) {
		for _, m := range testName.FindAllStringSubmatch(page, -1) {
			if !known[m[1]] {
				t.Errorf("%s: there is no test %s", name, m[1])
			}
		}
	}
}

func TestLinksRuleBites(t *testing.T) {
	m := manual{
		"README.md": "# A\n[x](docs/a.md) [x](docs/a.md#b--c-d) [y](docs/a.md#e) ![z](docs/z.svg) [w](https://example.org/x.md)\n```sh\n[n](none.md)\n```\n",
		"docs/a.md": "# A\n## B & `c` d\n```sh\n# e\n```\n[x](#a) [y](../LICENSE) [z](b.md)\n## A\n[x](#a-1)",
		"docs/b.md": "# B",
	}
	got := m.broken(func(name string) bool { return name == "LICENSE" })
	want := []string{"README.md: docs/a.md has no heading #e", "README.md: there is no docs/z.svg", "README.md does not link docs/b.md"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
