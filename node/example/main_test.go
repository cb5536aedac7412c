package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// noDebugInfo makes linking much faster.
const noDebugInfo = "-ldflags=-s -w"

// Two processes of the example find and call each other. One that is restarted rejoins without a token.
// The README and docs/programs.md print this program.
func TestProgramJoinsCallsAndRestarts(t *testing.T) {
	testenv.Long(t)
	testenv.NeedPrograms(t, "go")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	dir := t.TempDir()
	program, g2g := filepath.Join(dir, "program"), filepath.Join(dir, "g2g")
	output(ctx, t, "go", "build", noDebugInfo, "-o", program, ".")
	buildG2G(ctx, t, g2g)

	alder, birch := filepath.Join(dir, "alder"), filepath.Join(dir, "birch")
	first := startProgram(ctx, t, program, alder, "FOUND=forest")
	output(ctx, t, g2g, "wait", "--dir", alder, "--for", "joined")
	token := strings.TrimSpace(output(ctx, t, g2g, "nominate", "--dir", alder))
	second := startProgram(ctx, t, program, birch, "TOKEN="+token)
	first.expectAnswer(t, "birch")
	second.expectAnswer(t, "alder")
	if peers := output(ctx, t, "go", "run", "./admin", alder); !strings.HasSuffix(peers, " alive\n") {
		t.Errorf("the admin API lists %q, want a live peer", peers)
	}
	second.stop(t)
	second = startProgram(ctx, t, program, birch, "")
	second.expectAnswer(t, "alder")
	second.stop(t)
	first.stop(t)
}

// The sharded store works when it is run as docs/programs.md says.
func TestShardedStore(t *testing.T) {
	testenv.Long(t)
	testenv.NeedPrograms(t, "go")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	dir := t.TempDir()
	program, g2g := filepath.Join(dir, "shards"), filepath.Join(dir, "g2g")
	output(ctx, t, "go", "build", noDebugInfo, "-o", program, "./shards")
	buildG2G(ctx, t, g2g)

	ash, cedar := filepath.Join(dir, "ash"), filepath.Join(dir, "cedar")
	first := startProgram(ctx, t, program, ash, "FOUND=forest")
	output(ctx, t, g2g, "wait", "--dir", ash, "--for", "joined")
	output(ctx, t, g2g, "roles", "set", "ash", "store", "--dir", ash)
	token := strings.TrimSpace(output(ctx, t, g2g, "nominate", "--dir", ash, "--role", "store"))
	second := startProgram(ctx, t, program, cedar, "TOKEN="+token)
	first.askUntil(t, "put apple red", "ok")
	second.askUntil(t, "get apple", "red")

	_ = second.Process.Kill()
	_ = second.Wait()
	second = startProgram(ctx, t, program, cedar, "")
	second.askUntil(t, "get apple", "red")

	for _, p := range []process{second, first} {
		if err := errors.Join(p.input.Close(), p.Wait()); err != nil {
			t.Errorf("%s: %v", p.Args[1], err)
		}
	}
}

// askUntil repeats a command until it gets the wanted reply, or the process is killed at its deadline.
func (p process) askUntil(t *testing.T, command, want string) {
	t.Helper()
	for reply, ticks := "", time.Tick(20*time.Millisecond); reply != want; <-ticks {
		if _, err := fmt.Fprintln(p.input, command); err != nil || !p.lines.Scan() {
			t.Fatalf("%s: the last reply to %q was %q, want %q", p.Args[1], command, reply, want)
		}
		reply = p.lines.Text()
	}
}

// process is one run of the program.
type process struct {
	*exec.Cmd
	input io.WriteCloser
	lines *bufio.Scanner
}

// startProgram starts a program with its data directory and one more environment variable.
func startProgram(ctx context.Context, t *testing.T, program, dir, variable string) process {
	t.Helper()
	c := exec.CommandContext(ctx, program, dir)
	c.Env, c.Stderr = append(os.Environ(), variable), os.Stderr
	in, inErr := c.StdinPipe()
	out, err := c.StdoutPipe()
	err = cmp.Or(inErr, err)
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	return process{c, in, bufio.NewScanner(out)}
}

// expectAnswer checks that the next lines of output report a successful call, and the peer in the query order.
func (p process) expectAnswer(t *testing.T, peer string) {
	t.Helper()
	for _, want := range []string{"a peer answers: SERVING <nil>", "next in query order: " + peer} {
		if !p.lines.Scan() || p.lines.Text() != want {
			t.Fatalf("%s printed %q, want %q", p.Args[1], p.lines.Text(), want)
		}
	}
}

// stop interrupts the process, and checks that it exits successfully.
func (p process) stop(t *testing.T) {
	t.Helper()
	if err := p.Process.Signal(os.Interrupt); err != nil {
		t.Error(err)
	}
	if err := p.Wait(); err != nil {
		t.Errorf("%s: %v", p.Args[1], err)
	}
}

// output runs a command that must succeed, and returns its standard output.
func output(ctx context.Context, t *testing.T, name string, args ...string) string {
	t.Helper()
	c := exec.CommandContext(ctx, name, args...)
	c.Stderr = os.Stderr
	out, err := c.Output()
	if err != nil {
		t.Fatalf("%s %v: %v", filepath.Base(name), args, err)
	}
	return string(out)
}

// buildG2G builds the g2g binary at path.
func buildG2G(ctx context.Context, t *testing.T, path string) {
	t.Helper()
	testenv.DependOn(t, "../../go.mod", "../../main.go", "../../cmd", "../../node", "../../pki", "../../proto", "../../tui")
	output(ctx, t, "go", "build", noDebugInfo, "-o", path, "../..")
}
