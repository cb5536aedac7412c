package e2e

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
)

// TestKilledAtRandom sends SIGKILL at a random moment of init, join (to the joiner or to the nominator) and serve. The node must
// always start again as the same member, and no use of a token may be lost or counted twice. KILL_ROUNDS sets the number of
// rounds, and KILL_SEED repeats a run.
func TestKilledAtRandom(t *testing.T) {
	testenv.Long(t)
	rounds := envInt(t, "KILL_ROUNDS", 8)
	seed := envInt(t, "KILL_SEED", int(time.Now().UnixNano()%1_000_000))
	t.Logf("KILL_ROUNDS=%d KILL_SEED=%d", rounds, seed)
	k := &killer{t: t, random: rand.New(rand.NewPCG(uint64(seed), 1)), founder: filepath.Join(t.TempDir(), "f")}
	k.must("init", "--dir", k.founder, "--name", "f", "--listen", "127.0.0.1:0", "--register", "127.0.0.1:0")
	k.startFounder()
	defer func() { k.kill(k.running) }()
	for i := range rounds {
		k.round(i)
	}
	t.Logf("killed %d processes, %d of them before they had ended by themselves", k.kills, k.early)
}

// A killer runs g2g commands, and can kill them at random moments. Other tests use it only to run commands.
type killer struct {
	t       *testing.T
	random  *rand.Rand
	founder string
	running *exec.Cmd
	at      string // the founder's registration address, which can change at a restart
	kills   int
	early   int // kills that ended a process before it ended by itself
}

// envInt returns the integer in an environment variable, or otherwise if the variable is empty.
func envInt(t *testing.T, name string, otherwise int) int {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return otherwise
	}
	n, err := strconv.Atoi(text)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

// round kills one init, one join and one serve. In odd rounds, the join loses its nominator instead of its joiner.
func (k *killer) round(i int) {
	k.init(i)
	dir := filepath.Join(k.t.TempDir(), fmt.Sprint("j", i))
	k.join(dir, fmt.Sprint("j", i), i%2 == 1)
	k.serve(dir, fmt.Sprint("j", i))
}

// init kills g2g init and runs it again. The second run must keep the identity, if the first one created it.
func (k *killer) init(i int) {
	dir := filepath.Join(k.t.TempDir(), "i")
	args := []string{"init", "--dir", dir, "--name", fmt.Sprint("i", i), "--listen", "127.0.0.1:0", "--register", "127.0.0.1:0"}
	k.runAndKill(60*time.Millisecond, args...)
	before := identityOf(k.t, dir)
	if _, stderr, code := runG2G(args...); code != 0 && !strings.Contains(stderr, "already belongs to a network") {
		k.t.Fatalf("round %d: init after a kill: exit %d: %s", i, code, stderr)
	}
	if after := identityOf(k.t, dir); before != "" && before != after {
		k.t.Fatalf("round %d: init after a kill changed the identity", i)
	}
	p, line := k.start(dir)
	if !strings.Contains(line, "name=i"+fmt.Sprint(i)) || strings.Contains(line, "gossip=-") {
		k.t.Fatalf("round %d: unexpected ready line after init: %s", i, line)
	}
	k.kill(p)
}

// join kills the joiner or its nominator during g2g join, and then joins again with the same token.
func (k *killer) join(dir, name string, killNominator bool) {
	token := strings.TrimSpace(k.must("nominate", "--dir", k.founder, "-q"))
	args := []string{"join", token, "--dir", dir, "--name", name, "--listen", "127.0.0.1:0", "--register", "127.0.0.1:0"}
	if killNominator {
		joiner := exec.Command("g2g", args...)
		if err := joiner.Start(); err != nil {
			k.t.Fatal(err)
		}
		killed := make(chan struct{})
		time.AfterFunc(k.randomDelay(150*time.Millisecond), func() {
			k.kill(k.running)
			close(killed)
		})
		<-killed
		_ = joiner.Wait() // it may have failed
		k.startFounder()
	} else {
		k.runAndKill(200*time.Millisecond, args...)
	}
	before := identityOf(k.t, dir)
	if _, stderr, code := runG2G(append(args, "--at", k.at)...); code != 0 {
		k.t.Fatalf("%s: join after a kill: exit %d: %s", name, code, stderr)
	}
	if after := identityOf(k.t, dir); before != "" && before != after {
		k.t.Fatalf("%s: join after a kill changed the identity", name)
	}
	k.usedOnce(token, dir)
}

// usedOnce checks that the nominator has counted exactly one use of the token, by the node in dir.
func (k *killer) usedOnce(token, dir string) {
	var inspected struct {
		TokenID string `json:"token_id"`
	}
	k.decode(k.must("token", "inspect", token, "-o", "json"), &inspected)
	var list []struct {
		TokenID string `json:"token_id"`
		Used    int    `json:"used"`
		Users   []struct {
			ID string `json:"id"`
		} `json:"users"`
	}
	k.decode(k.must("token", "list", "--dir", k.founder, "-o", "json"), &list)
	for _, n := range list {
		if n.TokenID != inspected.TokenID {
			continue
		}
		if n.Used != 1 || len(n.Users) != 1 || n.Users[0].ID != identityOf(k.t, dir) {
			k.t.Fatalf("token %s: used %d times, by %v; want once, by %s", n.TokenID, n.Used, n.Users, identityOf(k.t, dir))
		}
		return
	}
	k.t.Fatalf("token %q is not in the nominator's list %+v", inspected.TokenID, list)
}

// serve kills g2g serve during startup and starts it again. The node must keep its ID, and the founder must list it as alive.
func (k *killer) serve(dir, name string) {
	k.runAndKill(300*time.Millisecond, "serve", "--dir", dir)
	p, line := k.start(dir)
	if !strings.Contains(line, "id="+identityOf(k.t, dir)+" ") {
		k.t.Fatalf("%s: the node has a different ID after a kill: %s", name, line)
	}
	k.must("wait", "--dir", k.founder, "--for", "peer:"+name+"=alive", "--timeout", clitest.Timeout.String())
	k.kill(p)
}

// startFounder starts the founder, and records its process and its registration address.
func (k *killer) startFounder() {
	var line string
	k.running, line = k.start(k.founder)
	if !strings.Contains(line, "name=f ") {
		k.t.Fatalf("unexpected ready line of the founder: %s", line)
	}
	_, after, _ := strings.Cut(line, " register=")
	k.at, _, _ = strings.Cut(after, " ")
}

// start runs g2g serve on dir, and returns the process and its ready line. The process ends with the test.
func (k *killer) start(dir string) (*exec.Cmd, string) {
	k.t.Helper()
	c := exec.Command("g2g", "serve", "--dir", dir)
	var stderr bytes.Buffer
	c.Stderr = &stderr
	out, err := c.StdoutPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		k.t.Fatal(err)
	}
	k.t.Cleanup(func() { _ = c.Process.Kill() })
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		_ = c.Process.Kill()
		_ = c.Wait()
		k.t.Fatalf("serve %s: no ready line: %v: %s", dir, err, stderr.String())
	}
	return c, line
}

func (k *killer) randomDelay(limit time.Duration) time.Duration {
	return time.Duration(k.random.Int64N(int64(limit)))
}

// runAndKill runs a command and kills it after a random time, if it has not ended before.
func (k *killer) runAndKill(limit time.Duration, args ...string) {
	k.t.Helper()
	c := exec.Command("g2g", args...)
	if err := c.Start(); err != nil {
		k.t.Fatal(err)
	}
	timer := time.AfterFunc(k.randomDelay(limit), func() { _ = c.Process.Kill() })
	defer timer.Stop()
	k.kills++
	if err := c.Wait(); err != nil {
		k.early++
	}
}

func (k *killer) kill(c *exec.Cmd) {
	_ = c.Process.Kill()
	_ = c.Wait()
	k.kills++
	k.early++
}

// runG2G runs a command and returns its stdout, stderr and exit code.
func runG2G(args ...string) (stdout, stderr string, code int) {
	var out, errs bytes.Buffer
	c := exec.Command("g2g", args...)
	c.Stdout, c.Stderr = &out, &errs
	err := c.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return out.String(), errs.String(), exit.ExitCode()
	}
	if err != nil {
		return "", err.Error(), -1
	}
	return out.String(), errs.String(), 0
}

// must runs a g2g command and returns its stdout. It fails the test if the command fails.
func (k *killer) must(args ...string) string {
	k.t.Helper()
	stdout, stderr, code := runG2G(args...)
	if code != 0 {
		k.t.Fatalf("g2g %s: exit %d: %s", args[0], code, stderr)
	}
	return stdout
}

func (k *killer) decode(text string, v any) {
	k.t.Helper()
	if err := json.Unmarshal([]byte(text), v); err != nil {
		k.t.Fatalf("%v in %s", err, text)
	}
}

// identityOf returns the node ID in a data directory, or "" if it has no identity yet.
func identityOf(t *testing.T, dir string) string {
	t.Helper()
	identity, err := store.ReadKey(filepath.Join(dir, store.IdentityFile))
	if errors.Is(err, os.ErrNotExist) {
		return ""
	}
	if err != nil {
		t.Fatalf("identity of %s: %v", dir, err)
	}
	return identity.ID().String()
}
