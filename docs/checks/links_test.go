package checks

import (
	"fmt"
	"io/fs"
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
	images   = regexp.MustCompile(`\bsrc(?:set)?="([^"]+)"`)
	citation = regexp.MustCompile(`\b(docs/[\w/-]+\.md)(?:#([\w-]+))?`)
	section  = regexp.MustCompile(`"([^"]+)" in (docs/[\w/-]+\.md)`)
	unslug   = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
)

const indexPage = "docs/README.md"

// A manual maps the path of each page to its text.
type manual map[string]string

func readManual(t *testing.T) manual {
	t.Helper()
	repository := os.DirFS(root)
	guides, _ := fs.Glob(repository, "docs/*.md") // Glob fails only on a malformed pattern.
	others, _ := fs.Glob(repository, "docs/*/*.md")
	if len(guides) == 0 {
		t.Fatal("found no page of the manual")
	}

	m := manual{}
	for _, name := range slices.Concat(guides, others, []string{"README.md"}) {
		text, err := fs.ReadFile(repository, name)
		if err != nil {
			t.Fatal(err)
		}
		m[name] = string(text)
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
	text := fences.ReplaceAllString(m[name], "")
	for _, link := range append(links.FindAllStringSubmatch(text, -1), images.FindAllStringSubmatch(text, -1)...) {
		if strings.Contains(link[1], "://") {
			continue
		}
		file, anchor, _ := strings.Cut(link[1], "#")
		if file == "" {
			file = path.Base(name)
		}
		found = append(found, [2]string{path.Join(path.Dir(name), file), anchor})
	}
	return found
}

// broken reports the links to missing files or headings, and the pages that the index does not
// link to.
func (m manual) broken(exists func(string) bool) (complaints []string) {
	anchorsOf := map[string][]string{}
	for name, page := range m {
		anchorsOf[name] = anchors(page)
	}
	for _, name := range slices.Sorted(maps.Keys(m)) {
		for _, target := range m.targets(name) {
			file, anchor := target[0], target[1]
			if _, ok := m[file]; ok && anchor != "" && !slices.Contains(anchorsOf[file], anchor) {
				complaints = append(complaints, fmt.Sprintf("%s: %s has no heading #%s", name, file, anchor))
			} else if !ok && !exists(file) {
				complaints = append(complaints, fmt.Sprintf("%s: there is no %s", name, file))
			}
		}
	}
	contents := m.targets(indexPage)
	for _, name := range slices.Sorted(maps.Keys(m)) {
		if name != "README.md" && name != indexPage && !slices.Contains(contents, [2]string{name, ""}) {
			complaints = append(complaints, indexPage+" does not link "+name)
		}
	}
	return complaints
}

func TestLinksAreNotBroken(t *testing.T) {
	for _, complaint := range readManual(t).broken(exists) {
		t.Error(complaint)
	}
}

// miscited reports the pages and sections that text cites, but that the manual lacks.
func (m manual) miscited(text string) (complaints []string) {
	if !strings.Contains(text, "docs/") {
		return nil // most files cite nothing, and the patterns are slow
	}
	for _, c := range citation.FindAllStringSubmatch(text, -1) {
		if page, ok := m[c[1]]; !ok || c[2] != "" && !slices.Contains(anchors(page), c[2]) {
			complaints = append(complaints, "there is no "+c[0])
		}
	}
	for _, c := range section.FindAllStringSubmatch(text, -1) {
		if !strings.Contains(m[c[2]], "# "+c[1]+"\n") {
			complaints = append(complaints, "there is no section "+c[0])
		}
	}
	return complaints
}

// Help, messages, comments and scripts cite pages by their path.
func TestCitedPagesExist(t *testing.T) {
	m := readManual(t)
	err := filepath.WalkDir(root, func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && entry.Name() == ".git", entry.IsDir() && entry.Name() == "testdata":
			return fs.SkipDir
		case !entry.Type().IsRegular() || name == filepath.Join(root, "g2g"): // the binary of go build
			return nil
		case filepath.Dir(name) == inManual("checks"): // samples of bad links
			return nil
		}
		text, err := os.ReadFile(name)
		for _, complaint := range m.miscited(string(text)) {
			t.Errorf("%s: %s", name, complaint)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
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

// The rules report missing files, missing headings and pages outside the index. They ignore external links and code blocks.
func TestLinksRuleRejectsViolations(t *testing.T) {
	m := manual{
		indexPage:     "# A\n[x](a.md) [x](a.md#b--c-d) [y](a.md#e) ![z](z.svg) <img src=\"y.svg\"> [w](https://example.org/x.md)\n```sh\n[n](none.md)\n```\n",
		"docs/a.md":   "# A\n## B & `c` d\n```sh\n# e\n```\n[x](#a) [y](../LICENSE) [z](c/b.md)\n## A\n[x](#a-1)",
		"docs/c/b.md": "# B\n[x](../a.md) [y](a.md)",
	}
	got := m.broken(func(name string) bool { return name == "LICENSE" })
	got = append(got, m.miscited(`See docs/a.md#a, docs/a.md#e, docs/b.md, "B" in docs/c/b.md and "C" in docs/a.md.`)...)
	want := []string{
		"docs/README.md: docs/a.md has no heading #e", "docs/README.md: there is no docs/z.svg", "docs/README.md: there is no docs/y.svg",
		"docs/c/b.md: there is no docs/c/a.md", "docs/README.md does not link docs/c/b.md",
		"there is no docs/a.md#e", "there is no docs/b.md", `there is no section "C" in docs/a.md`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
