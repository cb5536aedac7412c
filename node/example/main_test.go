package main

import (
	"bufio"
	"context"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/testenv"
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

// Four caches agree on the owners of each key. When one dies, the keys that it did not own stay where they are.
func TestRing(t *testing.T) {
	testenv.Long(t)
	testenv.NeedPrograms(t, "go")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	dir := t.TempDir()
	keys := strings.Fields("a b c d e f g h i j k l m n o p q r s t")
	program, g2g := filepath.Join(dir, "ring"), filepath.Join(dir, "g2g")
	output(ctx, t, "go", "build", noDebugInfo, "-o", program, "./ring")
	buildG2G(ctx, t, g2g)
	names := []string{"ash", "birch", "cedar", "elm"}
	// The first cache creates the network, and each later one joins with a token from the one before.
	variable := "FOUND=forest"
	var caches []process
	for _, name := range names {
		caches = append(caches, startProgram(ctx, t, program, filepath.Join(dir, name), variable, keys...))
		output(ctx, t, g2g, "wait", "--dir", filepath.Join(dir, name), "--for", "joined")
		variable = "TOKEN=" + strings.TrimSpace(output(ctx, t, g2g, "nominate", "--dir", filepath.Join(dir, name)))
	}
	before := caches[0].owners(t, len(keys), names)
	for _, c := range caches[1:] {
		if got := c.owners(t, len(keys), names); !maps.Equal(got, before) {
			t.Errorf("%s has the owners %v, but %s has %v", c.Args[1], got, caches[0].Args[1], before)
		}
	}
	if err := caches[3].Process.Kill(); err != nil { // elm
		t.Fatal(err)
	}
	_ = caches[3].Wait()
	for key, now := range caches[0].owners(t, len(keys), names[:3]) {
		if was := before[key]; now != was && !strings.Contains(was, "elm") {
			t.Errorf("key %s moved from %s to %s, although the dead cache did not own it", key, was, now)
		}
	}
	for _, c := range caches[:3] {
		c.stop(t)
	}
}

// owners reads a cache's output until it lists every key and names exactly the given members. It returns the owners by
// key.
func (p process) owners(t *testing.T, keyCount int, members []string) map[string]string {
	t.Helper()
	for ownersByKey := map[string]string{}; p.lines.Scan(); {
		// A line has the form "EVENT NAME: KEY is at [OWNER OWNER]".
		_, line, _ := strings.Cut(p.lines.Text(), ": ")
		key, names, _ := strings.Cut(line, " is at ")
		ownersByKey[key] = names
		if len(ownersByKey) < keyCount {
			continue
		}
		named := strings.Fields(strings.NewReplacer("[", "", "]", "").Replace(strings.Join(slices.Collect(maps.Values(ownersByKey)), " ")))
		slices.Sort(named)
		if slices.Equal(slices.Compact(named), members) {
			return ownersByKey
		}
		clear(ownersByKey) // this listing has other members, so wait for the one after the next event
	}
	t.Fatalf("%s exited before it listed the expected owners", p.Args[1])
	return nil
}

// process is one run of the program.
type process struct {
	*exec.Cmd
	lines *bufio.Scanner
}

// startProgram starts a program with its data directory and one more environment variable.
func startProgram(ctx context.Context, t *testing.T, program, dir, variable string, more ...string) process {
	t.Helper()
	c := exec.CommandContext(ctx, program, append([]string{dir}, more...)...)
	c.Env, c.Stderr = append(os.Environ(), variable), os.Stderr
	out, err := c.StdoutPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	return process{c, bufio.NewScanner(out)}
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
