package checks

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
	changesPage   = "docs/changelog.md"
	designPage    = "docs/internals/design.md"

	// manualRule is from "Writing the manual" in the contributing page.
	manualRule = "keep a sentence only if a user would act differently for knowing it, another implementation needs it, " +
		"or it explains how packages fit together; everything else is a comment"
)

var (
	// hexWord matches what may be a short or full commit hash.
	hexWord = regexp.MustCompile(`\b(?:[0-9a-f]{7,12}|[0-9a-f]{40})\b`)
	// olderVersion matches a remark about another release of g2g.
	olderVersion = regexp.MustCompile(`(?i)\b(?:` + strings.Join([]string{
		`(?:old|older|earlier) (?:g2g|versions? of g2g|releases?|binary|binaries|nodes)`,
		`(?:versions?|releases?|g2g|runs?) 0\.\d`,
		`0\.\d (?:nodes?|members?|peers?|(?:and|or) (?:earlier|older|later|newer))`,
		`(?:before|since|older than) 0\.\d`,
	}, "|") + `)\b`)
	// quantity matches a duration or a size.
	quantity = regexp.MustCompile(`\b\d[\d.,]*[ -]?(?:[µm]?s|min|h|[kKMG]i?B|(?:second|minute|hour|day|byte)s?)\b`)
)

// misplaced reports the guides that are too long, and the commit hashes, remarks about other releases
// and constants that are on the wrong page.
func (m manual) misplaced() (complaints []string) {
	for _, name := range slices.Sorted(maps.Keys(m)) {
		words := strings.Fields(m[name])
		isGuide := path.Dir(name) == "docs" && name != changesPage
		if isGuide && len(words) > maxGuideWords {
			complaints = append(complaints, fmt.Sprintf("%s has %d words; %s", name, len(words), manualRule))
		}

		text := strings.Join(words, " ") // a phrase may span lines
		for line := range strings.Lines(m[name]) {
			if name == releasesPage && strings.HasPrefix(line, "|") {
				continue
			}
			for _, word := range hexWord.FindAllString(line, -1) {
				if isCommit(word, text) {
					complaints = append(complaints, fmt.Sprintf("%s cites commit %s; name the release", name, word))
				}
			}
		}

		if name != upgradePage && name != releasesPage && name != changesPage {
			for _, remark := range olderVersion.FindAllString(text, -1) {
				complaints = append(complaints, fmt.Sprintf("%s says %q; move the remark to %s", name, remark, changesPage))
			}
		}

		if name == designPage {
			for _, constant := range quantity.FindAllString(text, -1) {
				complaints = append(complaints, fmt.Sprintf("%s says %q; move the sentence to a comment", name, constant))
			}
		}
	}
	return complaints
}

// isCommit reports whether a hexadecimal word of a text is a commit hash. A hash of digits alone looks like a
// number, so it counts only if the text calls it a commit.
func isCommit(word, text string) bool {
	mixed := strings.ContainsAny(word, "abcdef") && strings.ContainsAny(word, "0123456789")
	return mixed || strings.Contains(strings.ToLower(text), "commit "+word)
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
		"docs/reference/b.md": "Commit 12345678, abcd1234. Release 0.4, a 0.5 node, 0.3 or earlier, before 0.6. It takes 0.5 s.",
		designPage:            "It waits 250\nms for 4 KiB from 256 members.",
		releasesPage:          "| 0.1 | abc1234 |\nSince def5678.",
		upgradePage:           "Version 0.1 differs.",
		changesPage:           long + "Version 0.2 differs since abc5678.",
	}.misplaced()
	want := []string{
		"docs/a.md has 2001 words; " + manualRule,
		changesPage + " cites commit abc5678; name the release",
		designPage + ` says "250 ms"; move the sentence to a comment`,
		designPage + ` says "4 KiB"; move the sentence to a comment`,
		"docs/reference/a.md cites commit abc1234; name the release",
		`docs/reference/a.md says "Older nodes"; move the remark to docs/changelog.md`,
		"docs/reference/b.md cites commit 12345678; name the release",
		"docs/reference/b.md cites commit abcd1234; name the release",
		`docs/reference/b.md says "Release 0.4"; move the remark to ` + changesPage,
		`docs/reference/b.md says "0.5 node"; move the remark to ` + changesPage,
		`docs/reference/b.md says "0.3 or earlier"; move the remark to ` + changesPage,
		`docs/reference/b.md says "before 0.6"; move the remark to ` + changesPage,
		releasesPage + " cites commit def5678; name the release",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
