package e2e

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

var update = flag.Bool("update", false, "rewrite the expected output in the scripts")

// The scripts run real processes on loopback. Their g2g is this test binary under another name.
func TestScripts(t *testing.T) {
	t.Parallel()
	testenv.DependOn(t, "testdata") // for the whole package: Python and tar read files there
	testscript.Run(t, testscript.Params{
		Dir:                 scriptDir,
		Setup:               setUpScript,
		RequireExplicitExec: true,
		UpdateScripts:       *update,
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"block":    scriptBlock,
			"exits":    scriptExits,
			"define":   scriptDefine,
			"list":     scriptList,
			"truncate": scriptTruncate,
			"until":    scriptUntil,
			"term":     signalAll(syscall.SIGTERM),
			"hangup":   signalAll(syscall.SIGHUP),
		},
	})
}

// idleScript waits for two minutes, until its latency groups are no longer provisional. It takes no
// slot, so that it starts at once and the other tests run during that wait.
const idleScript = "regions"

// quickScripts are the scripts of the quick tier. They also run on Windows, so they need a Unix tool or signal only
// in lines that start with [unix].
var quickScripts = []string{"backup", "config", "found", "ping", "second_node"}

// setUpScript prepares one script: it applies the script's tier, takes a slot, and provides a private loopback interface and
// the tools.
func setUpScript(env *testscript.Env) error {
	t := env.T().(testing.TB)
	name := strings.TrimPrefix(t.Name(), "TestScripts/")
	if !slices.Contains(quickScripts, name) {
		testenv.Long(t)
	}
	if name != idleScript {
		slots.hold(t)
	}
	if err := isolateLoopback(t); err != nil {
		return err
	}
	env.Setenv(noSyncVariable, "1") // a script's directories are thrown away
	return provideTools(env)
}

// scriptExits implements "exits CODE PROGRAM ARG...", which runs the program and checks its exit code.
func scriptExits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits CODE PROGRAM ARG...")
	}
	err := ts.Exec(args[1], args[2:]...)
	code := 0
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		code = exit.ExitCode()
	} else if err != nil {
		ts.Fatalf("%v", err)
	}
	if want := args[0]; strconv.Itoa(code) != want {
		ts.Fatalf("exit code %d, want %s", code, want)
	}
}

// scriptDefine implements "define NAME [REGEX]", which stores the last program's stdout in a variable. With a regular
// expression, it stores what the first group matches.
func scriptDefine(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 1 || len(args) > 2 {
		ts.Fatalf("usage: define NAME [REGEX]")
	}

	value := strings.TrimSpace(ts.ReadFile("stdout"))
	if len(args) == 2 {
		match := regexp.MustCompile(args[1]).FindStringSubmatch(value)
		if len(match) < 2 {
			ts.Fatalf("no group of %q matches in stdout", args[1])
		}
		value = match[1]
	}
	ts.Setenv(args[0], value)
}

// scriptList implements "list DIRECTORY", which prints the names of its entries.
func scriptList(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: list DIRECTORY")
	}

	entries, err := os.ReadDir(ts.MkAbs(args[0]))
	ts.Check(err)
	for _, entry := range entries {
		fmt.Fprintln(ts.Stdout(), entry.Name())
	}
}

// scriptTruncate implements "truncate FILE BYTES".
func scriptTruncate(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: truncate FILE BYTES")
	}

	size, err := strconv.ParseInt(args[1], 10, 64)
	ts.Check(err)
	ts.Check(os.Truncate(ts.MkAbs(args[0]), size))
}

// untilTime limits how long a script polls for a condition.
const untilTime = 5 * time.Minute

// Each poll starts a process, so until polls less often the longer it has waited.
const minPoll, maxPoll = 50 * time.Millisecond, time.Second

// scriptUntil implements "until REGEX PROGRAM ARG...", which repeats the program until its output matches.
func scriptUntil(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: until REGEX PROGRAM ARG...")
	}
	want := regexp.MustCompile(args[0])
	ticks := time.NewTicker(minPoll)
	defer ticks.Stop()
	for began := time.Now(); time.Since(began) < untilTime; <-ticks.C {
		ticks.Reset(min(max(minPoll, time.Since(began)/20), maxPoll))
		_ = ts.Exec(args[1], args[2:]...) // a failure is a reason to try again
		if want.MatchString(ts.ReadFile("stdout") + ts.ReadFile("stderr")) {
			return
		}
	}
	ts.Fatalf("%q not seen within %s", args[0], untilTime)
}

// signalAll returns a script command that sends sig to every background process.
func signalAll(sig os.Signal) func(*testscript.TestScript, bool, []string) {
	return func(ts *testscript.TestScript, neg bool, args []string) {
		if neg || len(args) != 0 {
			ts.Fatalf("the command takes no arguments and cannot be negated")
		}
		for _, c := range ts.BackgroundCmds() {
			ts.Check(c.Process.Signal(sig))
		}
	}
}

// commandBlock finds the commands on a page of the manual.
var commandBlock = regexp.MustCompile("(?s)```sh\n(.*?)```\n")

// scriptBlock implements "block PAGE TEXT". It runs the first block of commands on the page that contains TEXT, after sourcing
// prelude.sh. It removes the block from the script's copy of the page, so the copy finally shows what was not run.
func scriptBlock(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) != 2 {
		ts.Fatalf("usage: [!] block PAGE TEXT")
	}
	copied := ts.MkAbs(filepath.Base(args[0]))
	page, err := os.ReadFile(copied)
	if errors.Is(err, os.ErrNotExist) {
		page, err = os.ReadFile(filepath.Join("..", "..", args[0]))
	}
	ts.Check(err)
	for _, at := range commandBlock.FindAllSubmatchIndex(page, -1) {
		commands := string(page[at[2]:at[3]])
		if !strings.Contains(commands, args[1]) {
			continue
		}
		ts.Check(os.WriteFile(copied, slices.Delete(page, at[0], at[1]), 0o600))
		err := ts.Exec("sh", "-ec", ". $WORK/prelude.sh\n"+commands)
		if !neg {
			ts.Check(err)
		} else if err == nil {
			ts.Fatalf("the commands with %q succeeded unexpectedly", args[1])
		}
		return
	}
	ts.Fatalf("%s has no commands with %q that were not run yet", args[0], args[1])
}
