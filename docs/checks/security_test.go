package checks

import (
	"os"
	"strings"
	"testing"
)

// threats returns the rows of the tables in docs/internals/threats.md whose last column names a test.
func threats(page string) (rows []string) {
	inThreatTable := false
	for line := range strings.Lines(page) {
		line = strings.TrimSpace(line)
		switch {
		case !strings.HasPrefix(line, "|"):
			inThreatTable = false
		case strings.HasSuffix(line, "| Test |"):
			inThreatTable = true
		case inThreatTable && !strings.HasPrefix(line, "| ---"):
			rows = append(rows, line)
		}
	}
	return rows
}

// untested reports the rows that do not end with the name of exactly one existing test.
func untested(rows []string, tests map[string]bool) (complaints []string) {
	for _, row := range rows {
		names := testName.FindAllStringSubmatch(row, -1)
		if len(names) != 1 || !tests[names[0][1]] || !strings.HasSuffix(row, "| "+names[0][0]+" |") {
			complaints = append(complaints, row+": it does not end with one test that exists")
		}
	}
	return complaints
}

func TestEveryThreatHasItsTest(t *testing.T) {
	page, err := os.ReadFile(inManual("internals/threats.md"))
	if err != nil {
		t.Fatal(err)
	}
	rows := threats(string(page))
	if len(rows) < 30 {
		t.Errorf("found only %d rows in threats.md, want at least 30", len(rows))
	}
	for _, complaint := range untested(rows, tests(t)) {
		t.Error(complaint)
	}
}

func TestThreatsRuleRejectsViolations(t *testing.T) {
	const page = "| who | Test |\n| --- | --- |\n| a | `TestA` |\n| b | `TestB` |\n| c | |\n\n| who | other |\n| --- | --- |\n| d | |\n"
	got := untested(threats(page), map[string]bool{"TestA": true})
	if len(got) != 2 || !strings.HasPrefix(got[0], "| b |") || !strings.HasPrefix(got[1], "| c |") {
		t.Errorf("got %q, want complaints about the rows b and c", got)
	}
}
