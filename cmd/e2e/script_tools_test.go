package e2e

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

const scriptDir = "testdata/script"

// scriptTools lists the programs that scripts may run. No other program is in a script's PATH, so
// a missing entry shows on every machine, not only on one that lacks the program.
var scriptTools = strings.Fields(`g2g awk base64 cat chmod cp cut diff env find grep gzip head ls mkdir mv
	paste rm sed seq sh sort split tail tar timeout touch tr wc`)

// rareTools are further programs that scripts may run. A script that runs the manual's commands gets all scriptTools, but a
// rare tool only if it mentions that tool, for example in a comment. The other scripts can thus run on a machine without the
// tool.
var rareTools = strings.Fields(`cmp curl df haproxy jq nice`)

// programLine matches the lines of a script that run a program, and the files at its end.
var programLine = regexp.MustCompile(`(?m)^(\[\S+\] )?(! )?(exec|exits|until) .*|^-- (?s:.*)`)

// provideTools gives a script the tools that it mentions, or skips it if one is missing.
func provideTools(env *testscript.Env) error {
	t := env.T().(testing.TB)
	if runtime.GOOS == "windows" {
		if !slices.Contains(quickScripts, path.Base(t.Name())) {
			t.Skip("the script needs the tools and signals of Unix")
		}
		return nil // g2g is already in PATH
	}

	script, err := os.ReadFile(filepath.Join(scriptDir, path.Base(t.Name())+".txtar"))
	if err != nil {
		return err
	}
	commands := strings.Join(programLine.FindAllString(string(script), -1), "\n")
	runsManual := strings.Contains(string(script), "\nblock ") // whose commands may use any tool
	bin := t.TempDir()
	if runsManual {
		commands = string(script) + strings.Join(scriptTools, " ")
	}
	for _, tool := range slices.Concat(scriptTools, rareTools) {
		if !regexp.MustCompile(`[^-\w]` + tool + `\b`).MatchString(commands) {
			continue
		}
		testenv.NeedPrograms(t, tool)
		program, err := exec.LookPath(tool)
		if err != nil {
			return err
		}
		if err := os.Symlink(program, filepath.Join(bin, filepath.Base(program))); err != nil {
			testenv.Missing(t, "cannot create symbolic links: %v", err)
		}
	}
	if strings.Contains(commands, "sed -i") && exec.Command("sed", "--version").Run() != nil {
		testenv.Missing(t, "the script needs GNU sed")
	}
	env.Setenv("PATH", bin)
	return nil
}
