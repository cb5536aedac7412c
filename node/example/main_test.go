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

// Two processes of the program find each other, and one that is stopped and started again is the same member.
func TestProgramStartsCallsAndComesBack(t *testing.T) {
	testenv.Long(t)
	testenv.NeedPrograms(t, "go")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	dir := t.TempDir()
	program, g2g := filepath.Join(dir, "program"), filepath.Join(dir, "g2g")
	output(ctx, t, "go", "build", noDebugInfo, "-o", program, ".")
	buildG2G(ctx, t, g2g)

	alder, birch := filepath.Join(dir, "alder"), filepath.Join(dir, "birch")
	first := begin(ctx, t, program, alder, "FOUND=forest")
	output(ctx, t, g2g, "wait", "--dir", alder, "--for", "joined")
	token := strings.TrimSpace(output(ctx, t, g2g, "nominate", "--dir", alder))
	second := begin(ctx, t, program, birch, "TOKEN="+token)
	first.answered(t)
	second.answered(t)
	if peers := output(ctx, t, "go", "run", "./admin", alder); !strings.HasSuffix(peers, " alive\n") {
		t.Errorf("the admin API lists %q", peers)
	}
	second.end(t)
	second = begin(ctx, t, program, birch, "")
	second.answered(t)
	second.end(t)
	first.end(t)
}

// Four caches agree on who keeps which key. When one dies, the keys that it did not keep stay where they are.
func TestRing(t *testing.T) {
	testenv.Long(t)
	testenv.NeedPrograms(t, "go")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	dir, keys := t.TempDir(), strings.Fields("a b c d e f g h i j k l m n o p q r s t")
	program, g2g := filepath.Join(dir, "ring"), filepath.Join(dir, "g2g")
	output(ctx, t, "go", "build", noDebugInfo, "-o", program, "./ring")
	buildG2G(ctx, t, g2g)
	names, variable := []string{"ash", "birch", "cedar", "elm"}, "FOUND=forest"
	var caches []process
	for _, name := range names {
		caches = append(caches, begin(ctx, t, program, filepath.Join(dir, name), variable, keys...))
		output(ctx, t, g2g, "wait", "--dir", filepath.Join(dir, name), "--for", "joined")
		variable = "TOKEN=" + strings.TrimSpace(output(ctx, t, g2g, "nominate", "--dir", filepath.Join(dir, name)))
	}
	before := caches[0].owners(t, len(keys), names)
	for _, c := range caches[1:] {
		if got := c.owners(t, len(keys), names); !maps.Equal(got, before) {
			t.Errorf("%s has %v, %s %v", c.Args[1], got, caches[0].Args[1], before)
		}
	}
	if err := caches[3].Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = caches[3].Wait()
	for key, now := range caches[0].owners(t, len(keys), names[:3]) {
		if was := before[key]; now != was && !strings.Contains(was, "elm") {
			t.Errorf("%s was at %s, and is at %s", key, was, now)
		}
	}
	for _, c := range caches[:3] {
		c.end(t)
	}
}

// owners reads what a ring tells until it has exactly these members.
func (p process) owners(t *testing.T, keys int, members []string) map[string]string {
	t.Helper()
	for all := map[string]string{}; p.lines.Scan(); {
		_, told, _ := strings.Cut(p.lines.Text(), ": ")
		key, names, _ := strings.Cut(told, " is at ")
		all[key] = names
		if len(all) < keys {
			continue
		}
		said := strings.Fields(strings.NewReplacer("[", "", "]", "").Replace(strings.Join(slices.Collect(maps.Values(all)), " ")))
		slices.Sort(said)
		if slices.Equal(slices.Compact(said), members) {
			return all
		}
		clear(all)
	}
	t.Fatalf("%s ended", p.Args[1])
	return nil
}

// process is one run of the program.
type process struct {
	*exec.Cmd
	lines *bufio.Scanner
}

func begin(ctx context.Context, t *testing.T, program, dir, variable string, more ...string) process {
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

func (p process) answered(t *testing.T) {
	t.Helper()
	if !p.lines.Scan() || p.lines.Text() != "a peer answers: SERVING <nil>" {
		t.Fatalf("%s printed %q", p.Args[1], p.lines.Text())
	}
}

func (p process) end(t *testing.T) {
	t.Helper()
	if err := p.Process.Signal(os.Interrupt); err != nil {
		t.Error(err)
	}
	if err := p.Wait(); err != nil {
		t.Errorf("%s: %v", p.Args[1], err)
	}
}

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
