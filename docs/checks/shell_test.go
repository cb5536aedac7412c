package checks

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	shellBlock   = regexp.MustCompile("(?s)```sh\n(.*?)```")
	helpExamples = regexp.MustCompile("(?s)\nExamples:\n(.*?)(?:\n\n|```)")
	hereDocument = regexp.MustCompile(`(?s)<<'?EOF'?.*?\n\s*EOF\n`)
	quotedText   = regexp.MustCompile(`'[^']*'|"[^"]*"`)

	shellComment     = regexp.MustCompile(`(^|\s)#`)
	unquotedVariable = regexp.MustCompile(`\s\$[a-z]\w+`)
	unquotedPattern  = regexp.MustCompile(`g2g .*([^$]\?|\S\[|[ =]\*)`)

	backgroundNohup = regexp.MustCompile(`(?m)nohup .*\s&([\s)]|$)`)
)

// unpastable reports the commands that work in bash, but not when they are pasted into zsh, the shell of macOS.
func (m manual) unpastable() (complaints []string) {
	for _, name := range slices.Sorted(maps.Keys(m)) {
		for _, block := range slices.Concat(shellBlock.FindAllStringSubmatch(m[name], -1), helpExamples.FindAllStringSubmatch(m[name], -1)) {
			commands := quotedText.ReplaceAllString(hereDocument.ReplaceAllString(block[1], "\n"), "TEXT")
			for line := range strings.Lines(commands) {
				if problem := problemInZsh(line); problem != "" {
					complaints = append(complaints, fmt.Sprintf("%s: %s: %s", name, strings.TrimSpace(line), problem))
				}
			}
		}
	}
	return complaints
}

// problemInZsh returns how to fix a line that zsh would misread, or "". Quoted text must already be removed from the line.
func problemInZsh(line string) string {
	switch {
	case shellComment.MatchString(line):
		return "move the comment into the text"
	case unquotedVariable.MatchString(line):
		return "quote the variable, or use an array for several words"
	case unquotedPattern.MatchString(line):
		return "quote the pattern"
	}
	return ""
}

func TestCommandsCanBePastedIntoZsh(t *testing.T) {
	const examples = "node/example/libraries/README.md"
	text, err := fs.ReadFile(os.DirFS(root), examples)
	if err != nil {
		t.Fatal(err)
	}
	m := readManual(t)
	m[examples] = string(text)
	for _, complaint := range m.unpastable() {
		t.Error(complaint)
	}
}

func TestZshRuleRejectsViolations(t *testing.T) {
	got := manual{
		"bad.md":  "```sh\n# On db\ng2g peers # list them\ng2g route add $services\ng2g forward add db?role=a\n```",
		"fine.md": "```sh\necho 'a # b' \"$all\"\ncat <<'EOF'\n# a script\nEOF\n```\n# A heading",
		"help.md": "```text\ng2g top\n\nExamples:\n  g2g top --once # one screen\n```",
	}.unpastable()
	want := []string{
		"bad.md: # On db: move the comment into the text",
		"bad.md: g2g peers # list them: move the comment into the text",
		"bad.md: g2g route add $services: quote the variable, or use an array for several words",
		"bad.md: g2g forward add db?role=a: quote the pattern",
		"help.md: g2g top --once # one screen: move the comment into the text",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// In the background, nohup races with the hangup that ssh -t sends when its command returns. The command then
// succeeds without having done anything. A trap does not help, because zsh resets it in a background job.
func TestNohupRunsInTheForeground(t *testing.T) {
	for name, page := range readManual(t) {
		for _, block := range shellBlock.FindAllStringSubmatch(page, -1) {
			if backgroundNohup.MatchString(quotedText.ReplaceAllString(block[1], "TEXT")) {
				t.Errorf("%s: write nohup sh -c '(COMMANDS) &' instead of:\n%s", name, block[1])
			}
		}
	}
}
