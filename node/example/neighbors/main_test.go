package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/example/neighbors/knn"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

const mainEnv = "NEIGHBORS_TEST_MAIN"

// TestMain runs the command instead of the tests if mainEnv is set, so that the test binary can replace it.
func TestMain(m *testing.M) {
	if os.Getenv(mainEnv) != "" {
		main()
		return
	}
	m.Run()
}

// command returns the neighbors command, and checks afterward that it left no files. The workers
// inherit its standard error, so Wait returns exec.ErrWaitDelay if one of them outlives it.
func command(t *testing.T, args ...string) (cmd *exec.Cmd, stderr *bytes.Buffer) {
	t.Helper()
	tmp := t.TempDir()
	cmd, stderr = exec.CommandContext(t.Context(), os.Args[0], args...), new(bytes.Buffer)
	cmd.Env = append(os.Environ(), mainEnv+"=1", "TMPDIR="+tmp, "TMP="+tmp)
	cmd.Stderr, cmd.WaitDelay = stderr, time.Minute
	t.Cleanup(func() {
		if left, err := os.ReadDir(tmp); err != nil || len(left) > 0 {
			t.Errorf("files left behind: %v, %v", left, err)
		}
	})
	return cmd, stderr
}

// csvRows returns rows with many equal vectors, so that distances tie.
func csvRows(count int) string {
	var rows strings.Builder
	for i := range count {
		fmt.Fprintf(&rows, "\"key, %d\",%d,%d.5\r\n", i, i%3, i%2)
	}
	return rows.String()
}

// The command has full recall in all seven stages, with generated vectors and with a CSV file. The name of each case is
// the start of its output.
func TestCommand(t *testing.T) {
	t.Parallel()
	testenv.Long(t)
	file := filepath.Join(t.TempDir(), "vectors.csv")
	if err := os.WriteFile(file, []byte("key,x,y\r\n"+csvRows(90)), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, args := range map[string][]string{"2000 vectors": nil, "90 vectors": {"-nodes", "3", file}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd, stderr := command(t, args...)
			stdout, err := cmd.Output()
			if out := string(stdout); err != nil || !strings.HasPrefix(out, name) || strings.Count(out, " 1.000\n") != 7 {
				t.Errorf("want recall 1.000 in all 7 stages, got %v:\n%s%s", err, out, stderr)
			}
		})
	}
}

// When it is interrupted, the command stops its workers and exits with status 1. The helper command checks that it left
// no files.
func TestInterruptCleansUp(t *testing.T) {
	testenv.Medium(t)
	t.Parallel()
	if runtime.GOOS == "windows" {
		t.Skip("Windows cannot send os.Interrupt")
	}
	cmd, stderr := command(t, "-nodes", "3")
	// Unlike cmd.Stderr, this pipe reaches EOF only when the command and all workers have exited.
	cmd.Stderr = nil
	errPipe, _ := cmd.StderrPipe()
	stdout, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	// Wait until the first stage has finished, so that the workers are running.
	for lines := bufio.NewScanner(stdout); lines.Scan() && !strings.HasPrefix(lines.Text(), "load"); {
	}
	cmd.Process.Signal(os.Interrupt)
	io.Copy(stderr, errPipe)
	cmd.Wait()
	if cmd.ProcessState.ExitCode() != 1 || !strings.Contains(stderr.String(), "interrupted") {
		t.Errorf("got %v and output %s, want exit status 1 and \"interrupted\"", cmd.ProcessState, stderr)
	}
}

// A hit with an old version, an old label or another key does not count, so only "c" matches.
func TestStaleHitsLowerRecall(t *testing.T) {
	want := []knn.Hit{{Key: "a", Version: 2}, {Key: "b", Label: "new"}, {Key: "c"}, {Key: "d"}}
	got := []knn.Hit{{Key: "a", Version: 1}, {Key: "b", Label: "old"}, {Key: "c"}, {Key: "deleted"}}
	if count := matches(got, want); count != 1 {
		t.Errorf("got %d matches, want 1", count)
	}
}

// readCSV skips a header of names or of column numbers. It refuses too few rows, and names the line of an invalid one.
func TestReadCSV(t *testing.T) {
	for _, header := range []string{"", "word,x,y\n", ",0,1\n"} {
		if records, err := readCSV(strings.NewReader(header + csvRows(10))); err != nil || len(records) != 10 {
			t.Errorf("header %q: got %d records, %v; want 10", header, len(records), err)
		}
	}
	for input, want := range map[string]string{
		"":                         "found 0 vectors",
		csvRows(9):                 "found 9 vectors",
		"a 1 2\n":                  "line 1: want a key and",
		"a,1,x\n":                  `line 1: column 3: "x" is not`,
		"a,1\nb,\n":                `line 2: column 2: "" is not`,
		"a,1e99\n":                 `line 1: column 2: "1e99" is not`,
		"a,1\nb,NaN\n":             "line 2: coordinate 1 is not finite",
		"a,1\nb,1,2\n":             "line 2: wrong number of fields",
		"a,1\n,2\n":                "line 2: empty key",
		"a,1\n\na,2\n":             `line 3: key "a" is also on line 1`,
		"{\"a\": [1, 2]}\n":        "line 1",
		"key,x\nkey,x\n":           `line 2: column 2: "x" is not`,
		"\x93NUMPY\x01\x00v\x00\n": "line 1: want a key and",
	} {
		if _, err := readCSV(strings.NewReader(input)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", input, err, want)
		}
	}
}
