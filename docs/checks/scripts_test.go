package checks

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// listeningCommands are the commands that may open a node's ports.
var listeningCommands = []string{"init", "serve", "join", "leave", "demo"}

// scriptProblem returns what is wrong with one line of a test script, or "".
func scriptProblem(line string) string {
	words := strings.Fields(line)
	if len(words) == 0 || strings.HasPrefix(words[0], "#") {
		return ""
	}
	if slices.Contains(words, "sleep") {
		return "sleeps on the wall clock: wait for a condition"
	}
	opensPorts := slices.ContainsFunc(words, func(w string) bool { return slices.Contains(listeningCommands, w) })
	for i, word := range words {
		flag, flagValue, _ := strings.Cut(word, "=")
		// A flag's value either follows "=" or is the next word.
		if opensPorts && (flagListens(flag) && fixedPort.MatchString(flagValue) ||
			i > 0 && flagListens(words[i-1]) && fixedPort.MatchString(word)) {
			return "listens on a fixed port: use port 0 and read the assigned port"
		}
	}
	return ""
}

func TestScriptsNeitherSleepNorUseAFixedPort(t *testing.T) {
	scripts := 0
	err := walk(func(name string) error {
		if !strings.HasPrefix(name, "cmd/e2e/testdata/") || !slices.Contains([]string{".txt", ".txtar", ".sh"}, path.Ext(name)) {
			return nil
		}
		scripts++
		data, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(name)))
		if err != nil {
			return err
		}
		for i, line := range strings.Split(string(data), "\n") {
			if why := scriptProblem(line); why != "" {
				t.Errorf("%s:%d: %s", name, i+1, why)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if scripts == 0 {
		t.Fatal("found no scripts to check")
	}
}

func TestScriptRuleRejectsViolations(t *testing.T) {
	for line, bad := range map[string]bool{
		"exec sleep 1":                             true,
		"# no sleep here":                          false,
		"g2g serve --dir a --listen :0 &":          false,
		"g2g serve --dir a --listen :7401 &":       true,
		"g2g serve --register=127.0.0.1:7402":      true,
		"g2g config view --listen :7401":           false,
		"! g2g join $TOKEN --at 127.0.0.1:1":       false,
		"stderr 'g2g: error: listen on :7401: .*'": false,
	} {
		if got := scriptProblem(line) != ""; got != bad {
			t.Errorf("%q: rejected is %v, want %v", line, got, bad)
		}
	}
}
