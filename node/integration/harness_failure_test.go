package integration

import (
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/host"
)

// failingTests fail on purpose. Each must report want and nothing else.
var failingTests = []struct {
	name, want string
	run        func(*testNetwork)
}{
	{"running", "on purpose", func(nw *testNetwork) {
		nw.startServers(2)
		nw.t.Fatal("on purpose")
	}},
	{"stopped", "on purpose", func(nw *testNetwork) {
		founder := nw.startFounder()
		defer stopAll([]*testNode{founder, nw.newNode(1)})
		founder.stop()
		founder.kill()
		nw.t.Fatal("on purpose")
	}},
	{"failed-start", "start n1: ", func(nw *testNetwork) {
		nw.startFounder()
		n := nw.newNode(1)
		if _, err := host.Found(n.dir, n.cfg, "other"); err != nil {
			nw.t.Fatal(err)
		}
		n.bind = func(string) (net.Listener, error) { return nil, os.ErrPermission }
		n.start()
	}},
	{"open-client", "on purpose", func(nw *testNetwork) {
		nw.dialForward("127.0.0.1:1").Connect()
		nw.t.Fatal("on purpose")
	}},
	{"late-error", "on purpose", func(nw *testNetwork) {
		go func() {
			<-nw.t.Context().Done()
			nw.t.Error("on purpose")
		}()
	}},
	{"panic", "panic: on purpose", func(nw *testNetwork) {
		nw.startFounder()
		panic("on purpose")
	}},
	{"blocked-defer", "on purpose", func(nw *testNetwork) {
		nw.startFounder()
		defer blockForever()
		nw.t.Fatal("on purpose")
	}},
	{"leak", "integration.blockForever", func(nw *testNetwork) {
		nw.startFounder()
		go blockForever()
	}},
}

func blockForever() { select {} }

// However a test on the harness fails, it reports one message and does not affect later tests. This test runs
// failingTests in a child process, followed by a test that must still pass.
func TestFailingTestFailsAlone(t *testing.T) {
	const childEnv = "TEST_FAIL_ON_PURPOSE"
	if os.Getenv(childEnv) != "" {
		for _, c := range failingTests {
			t.Run(c.name, func(t *testing.T) { runNetwork(t, time.Millisecond, c.run) })
		}
		t.Run("passing", func(t *testing.T) {
			runNetwork(t, time.Millisecond, func(nw *testNetwork) { nw.startServers(2) })
		})
		return
	}
	parallel(t)
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.timeout=2m", "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), childEnv+"=1", "TEST_LOG=")
	output, err := child.CombinedOutput()
	out := string(output)
	if !strings.Contains(out, "--- PASS: "+t.Name()+"/passing ") {
		t.Fatalf("the test after the failing ones did not pass: %v\n%s", err, out)
	}
	for _, c := range failingTests {
		name := t.Name() + "/" + c.name
		expectContains(t, c.name, out, "--- FAIL: "+name+" ")
		// Extract the output of this subtest.
		_, log, _ := strings.Cut(out, "=== RUN   "+name+"\n")
		log, _, _ = strings.Cut(log, "=== RUN")
		expectContains(t, c.name, log, c.want)
		// Only the first line of a message is indented by exactly four spaces.
		if n := strings.Count("\n"+log, "\n    ") - strings.Count(log, "\n     "); n != 1 {
			t.Errorf("%s: got %d messages, want 1:\n%s", c.name, n, log)
		}
	}
}
