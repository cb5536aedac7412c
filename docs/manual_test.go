package docs_test

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	maxGuideWords = 2000 // ten minutes of reading
	releasesPage  = "docs/reference/compatibility.md"
	upgradePage   = "docs/upgrade.md"
	changesPage   = "docs/reference/releases.md"
)

var (
	// hexWord matches what may be a short or full commit hash.
	hexWord = regexp.MustCompile(`\b(?:[0-9a-f]{7}|[0-9a-f]{40})\b`)
	// olderVersion matches a remark about another release of g2g.
	olderVersion = regexp.MustCompile(`(?i)\b(?:old|older|earlier) (?:g2g|versions? of g2g|releases?|binary|binaries|nodes)\b|\bversion 0\.\d\b`)
)

// misplaced reports the guides that are too long, the commit hashes outside the table of releases,
// and the remarks about other releases outside the pages on upgrades and releases.
func (m manual) misplaced() (complaints []string) {
	for _, name := range slices.Sorted(maps.Keys(m)) {
		if n := len(strings.Fields(m[name])); path.Dir(name) == "docs" && n > maxGuideWords {
			complaints = append(complaints, fmt.Sprintf("%s has %d words; move detail to the reference", name, n))
		}
		for line := range strings.Lines(m[name]) {
			for _, word := range hexWord.FindAllString(line, -1) {
				hash := strings.ContainsAny(word, "abcdef") && strings.ContainsAny(word, "0123456789")
				if hash && (name != releasesPage || !strings.HasPrefix(line, "|")) {
					complaints = append(complaints, fmt.Sprintf("%s cites commit %s; name the release", name, word))
				}
			}
		}
		if name == upgradePage || name == releasesPage || name == changesPage {
			continue
		}
		for _, remark := range olderVersion.FindAllString(strings.Join(strings.Fields(m[name]), " "), -1) {
			complaints = append(complaints, fmt.Sprintf("%s says %q; move the remark to %s", name, remark, changesPage))
		}
	}
	return complaints
}

func TestManualIsShortAndCurrent(t *testing.T) {
	for _, complaint := range readManual(t).misplaced() {
		t.Error(complaint)
	}
}

func TestManualRuleRejectsViolations(t *testing.T) {
	long := strings.Repeat("word ", maxGuideWords+1)
	got := manual{
		"docs/a.md":           long,
		"docs/reference/a.md": long + "defaced 1000000 abc1234. Older\nnodes differ.",
		releasesPage:          "| 0.1 | abc1234 |\nSince def5678.",
		upgradePage:           "Version 0.1 differs.",
		changesPage:           "Version 0.2 differs.",
	}.misplaced()
	want := []string{
		"docs/a.md has 2001 words; move detail to the reference",
		"docs/reference/a.md cites commit abc1234; name the release",
		`docs/reference/a.md says "Older nodes"; move the remark to docs/reference/releases.md`,
		releasesPage + " cites commit def5678; name the release",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
