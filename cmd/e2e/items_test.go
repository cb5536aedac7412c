package e2e

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/bench"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// The Python program in docs/reference/api.md lists a peer and receives a broadcast.
func TestAdminAPIInPython(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	interpreter, modules := adminInPython(t)
	sites := []*site{newSite(t, "far"), newSite(t, "near")}
	network(t, sites)
	c := exec.Command(interpreter, "testdata/python/watch.py", sites[0].dir)
	bench.KillWithParent(c)
	c.Env, c.Stderr = append(os.Environ(), "PYTHONPATH="+modules), os.Stderr
	out, err := c.StdoutPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = c.Process.Kill() // it follows the events forever
		_ = c.Wait()
	}()
	lines := bufio.NewScanner(out)
	if !lines.Scan() || !strings.HasPrefix(lines.Text(), "near alive 127.0.0.1:") {
		t.Fatalf("the program printed %q, want the peer near as alive", lines.Text())
	}
	sites[1].run("broadcast", "deploy", "v2")
	for lines.Scan() {
		if lines.Text() == "broadcast near deploy, 2 bytes b'v2'" {
			return
		}
	}
	t.Error("the program did not print the broadcast")
}

// TestItemsOfPrograms checks that the Go and Python programs in docs/reference/go.md converge. Their sets
// need several transfers and start with the same data signature, so only the content hashes differ.
func TestItemsOfPrograms(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	testenv.NeedPrograms(t, "go")
	interpreter, modules := adminInPython(t)
	binary := filepath.Join(modules, "items")
	testenv.DependOn(t, "../../node/example/items")
	if out, err := exec.Command("go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", binary, "../../node/example/items").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	far := newSite(t, "far")
	far.env = []string{"G2G_SIGNATURE_SOURCE=application"}
	far.found()
	far.start()
	near := newSite(t, "near")
	start := func(env string, command ...string) {
		c := exec.Command(command[0], command[1:]...)
		bench.KillWithParent(c)
		c.Env, c.Stderr = append(os.Environ(), env), os.Stderr
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			_ = c.Process.Kill() // its exit status does not matter
			_ = c.Wait()
		})
	}
	// Each program starts with 2,000 words of its own and one that both share, which makes 4,001 in all.
	words := func(prefix string) []string {
		list := []string{"oak"}
		for i := range 2000 {
			list = append(list, fmt.Sprintf("%s-%040d", prefix, i))
		}
		return list
	}
	start("PYTHONPATH="+modules, append([]string{interpreter, "testdata/python/items.py", far.dir}, words("ash")...)...)
	far.run("wait", "--for", "joined", "--timeout", "60s")
	start("TOKEN="+far.run("nominate"), append([]string{binary, near.dir}, words("asp")...)...)
	deadline := time.After(2 * time.Minute)
	for _, s := range []*site{far, near} {
		s.run("wait", "--for", "alive==1", "--timeout", "60s")
		for {
			out := s.run("status", "-o", "json")
			if strings.Contains(out, `"count": 4001`) {
				break
			}
			select {
			case <-time.After(200 * time.Millisecond):
			case <-deadline:
				t.Fatalf("%s does not have all 4001 words: %s", s.name, out)
			}
		}
	}
}
