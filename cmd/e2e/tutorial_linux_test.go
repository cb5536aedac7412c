package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

var (
	// tutorialStep matches a block of commands and, if the page shows it, their output.
	tutorialStep = regexp.MustCompile("(?s)```sh\n(.*?)```\n(?:\n```text\n(.*?)```\n)?")
	// randomValue matches the short node IDs and the content hashes, which differ in each network.
	randomValue = regexp.MustCompile(`\b(?:g2gn1_\w{8}|[0-9a-f]{16})\b`)
	// byteRate matches a transfer rate, which depends on timing.
	byteRate = regexp.MustCompile(`\d+ K?B/s`)
)

func TestTutorial(t *testing.T) { followTutorial(t, guideText(t, "tutorial.md"), "bash") }

// In an interactive zsh, "#" starts no comment, a pattern without a match is an error, and a variable is not split into words.
func TestTutorialInZsh(t *testing.T) {
	followTutorial(t, guideText(t, "tutorial.md"), "zsh", "--no-rcs", "--interactive", "--no-zle", "--no-prompt-sp")
}

// The data guide continues from step 3 of the tutorial, and ends with the tutorial's cleanup.
func TestTutorialWithDataGuide(t *testing.T) {
	tutorial := guideText(t, "tutorial.md")
	setup, _, hasSetup := strings.Cut(tutorial, "\n## 4. ")
	_, cleanup, hasCleanup := strings.Cut(tutorial, "\n## 8. Clean up\n")
	if !hasSetup || !hasCleanup {
		t.Fatal("the tutorial no longer has the steps that the data guide refers to")
	}
	testenv.NeedPrograms(t, "gzip")
	followTutorial(t, setup+guideText(t, "data.md")+cleanup, "bash")
}

// guideText returns the text of a page in the docs directory.
func guideText(t *testing.T, name string) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

// withPlaceholders replaces the values in an output that differ between runs. Equal IDs or hashes get the same
// placeholder, so a page that shows equal hashes matches only an output that has equal hashes.
func withPlaceholders(output string) string {
	var seen []string
	output = randomValue.ReplaceAllStringFunc(output, func(value string) string {
		if !slices.Contains(seen, value) {
			seen = append(seen, value)
		}
		return fmt.Sprintf("VALUE%d", slices.Index(seen, value))
	})
	return byteRate.ReplaceAllString(output, "RATE")
}

// followTutorial runs the commands of a page as printed, in one shell, and compares the output
// that the page shows. A network namespace keeps the page's fixed ports private, and a PID
// namespace stops the background processes if a step fails.
func followTutorial(t *testing.T, page, program string, options ...string) {
	t.Helper()
	testenv.Long(t)
	testenv.NeedRoot(t, "create namespaces")
	testenv.NeedPrograms(t, program, "ip", "unshare", "go", "cat", "grep", "mktemp", "rm", "seq", "sleep")
	if out, err := exec.Command("unshare", "--net", "--pid", "--fork", "true").CombinedOutput(); err != nil {
		testenv.Missing(t, "cannot create namespaces: %v: %s", err, out)
	}
	parallel(t)
	testenv.DependOn(t, "../../main.go", "../../node/example")
	const separator = "end of step\n"
	steps := tutorialStep.FindAllStringSubmatch(page, -1)
	var script strings.Builder
	script.WriteString("set -euo pipefail\nip link set lo up\n")
	for _, step := range steps {
		script.WriteString(step[1] + "echo " + separator)
	}
	script.WriteString("wait\n") // returns only if the tutorial stopped everything that it started

	ctx, cancel := context.WithTimeout(t.Context(), untilTime)
	defer cancel()
	shell := exec.CommandContext(ctx, program, append(options, "-s")...)
	shell.Stdin = strings.NewReader(script.String())
	shell.Dir = "../.."
	shell.Env = append(os.Environ(), "TMPDIR="+t.TempDir())
	shell.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWPID, Setsid: true} // without a terminal, zsh reads its input
	shell.Stderr = t.Output()
	stdout, err := shell.Output()
	t.Logf("stdout:\n%s", stdout)
	if err != nil {
		t.Fatal(err)
	}

	outputs, compared := strings.Split(string(stdout), separator), 0
	if finished := len(outputs) - 1; finished != len(steps) {
		t.Fatalf("the shell finished %d of %d steps", finished, len(steps))
	}
	for i, step := range steps {
		if want := step[2]; want != "" {
			compared++
			if !strings.HasSuffix("\n"+withPlaceholders(outputs[i]), "\n"+withPlaceholders(want)) {
				t.Errorf("%sprinted:\n%sbut the page shows:\n%s", step[1], outputs[i], want)
			}
		}
	}
	if shown := strings.Count(page, "```text"); compared == 0 || compared != shown {
		t.Errorf("compared %d of the page's %d outputs", compared, shown)
	}
}
