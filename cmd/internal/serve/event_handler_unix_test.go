//go:build unix

package serve

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// These tests need what Windows lacks: a POSIX shell, signals, or pipes that outlive the node.

func needShell(t *testing.T) {
	t.Helper()
	testenv.NeedPrograms(t, "/bin/sh", "grep", "head", "mv", "sh", "sleep", "touch")
}

func script(text string) []string { return []string{"/bin/sh", "-c", text} }

// serfScript is a typical Serf handler: it maintains the backend list of a load balancer.
const serfScript = `
[ "$SERF_SELF_ROLE" = lb ] && [ "$SERF_TAG_ROLE" = lb ] || exit 0
cd "$OUT"
touch backends
while read -r name address role tags; do
	[ "$role" = web ] || continue
	case $SERF_EVENT in
	member-join) echo "server $name $address:80 # $tags" >>backends ;;
	member-leave | member-failed)
		grep -v "^server $name " backends >new
		mv new backends
		;;
	esac
done
echo "$SERF_EVENT" >>done
`

// An unmodified Serf script adds three peers to its backends, and removes the one that dies and the one that
// leaves.
func TestSerfScriptMaintainsBackends(t *testing.T) {
	needShell(t)
	h := startHandlers(t, config.Handler{Event: []string{"alive", "dead", "left"}, Run: script(serfScript)})
	for i := range 3 {
		h.setState("alive", i)
	}
	h.setState("late", 2)
	h.setState("alive", 2) // recovering from late is not a new join
	h.setState("dead", 1)
	h.setState("left", 0)
	h.waitFor("the last event", func() bool { return strings.Contains(h.read("done"), "member-leave") })
	if got := h.read("backends"); got != "server node-2 192.0.2.2:80 # n=2,role=web\n" {
		t.Errorf("got backends %q, want only node-2", got)
	}
}

// A handler that times out is killed with all of its children, even those that ignore SIGTERM. It runs again for the next event.
func TestHandlerTimeoutKillsItsChildren(t *testing.T) {
	testenv.Long(t)
	// The first run starts two children and hangs. Any later run only creates the file "again".
	needShell(t)
	h := startHandlers(t, config.Handler{Event: []string{"dead"}, Timeout: 300 * time.Millisecond, Run: script(`cd "$OUT"
		if [ -e pids ]; then echo >again; exit; fi
		sh -c 'trap "" TERM; echo $$ >>pids; while :; do sleep 1; done' &
		sh -c 'echo $$ >>pids; exec sleep 1000' &
		echo said; wait`)})
	h.setState("dead", 1)
	h.waitFor("both children to start", func() bool { return strings.Count(h.read("pids"), "\n") == 2 })
	h.setState("dead", 2)
	h.waitFor("the next run", func() bool { return h.read("again") != "" })
	for line := range strings.FieldsSeq(h.read("pids")) {
		pid := 0
		_, _ = fmt.Sscan(line, &pid)
		// A zombie (state Z) has ended too.
		h.waitFor("the end of process "+line, func() bool { return syscall.Kill(pid, 0) != nil || processState(pid) == "Z" })
	}
	if got := h.failed(); got != "handler /bin/sh failed on dead event: timed out after 300ms" {
		t.Errorf("got failures %q, want one timeout", got)
	}
	if h.printed != "output=said\n" {
		t.Errorf("the failure has the attributes %q, want the handler's output", h.printed)
	}
}

// processState returns the state letter of a process from /proc, or "" if it is not available.
func processState(pid int) string {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	_, rest, _ := strings.Cut(string(stat), ") ")
	return rest[:min(1, len(rest))]
}

// A job that inherits the handler's output neither delays the answer nor dies when it prints, even
// after the handlers have stopped.
func TestBackgroundJobSurvives(t *testing.T) {
	t.Parallel()
	// The job waits for the file "go", and then prints more than a pipe holds. The handler itself prints 60000
	// bytes.
	needShell(t)
	h := startHandlers(t, config.Handler{Event: []string{"query:start"}, Run: script(`cd "$OUT"
		(until [ -e go ] || [ ! -d "$OUT" ]; do sleep 0.01; done; head -c 200000 /dev/zero && echo >&2 && echo >done) &
		head -c 60000 /dev/zero`)})
	if answer, err := h.answers["start"](t.Context(), nil); err != nil || len(answer) != 60000 {
		t.Errorf("got %d bytes (%v), want 60000", len(answer), err)
	}
	h.end()
	if err := os.WriteFile(filepath.Join(h.outDir, "go"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	h.waitFor("the end of the job", func() bool { return h.read("done") != "" })
}

// A supervisor signals a handler and the node together, and the handler exits first. The run is
// repeated after the restart.
func TestHandlerSignaledWithNode(t *testing.T) {
	testenv.NeedPrograms(t, "/bin/sh")
	// A shell exits with 130 after SIGINT and 143 after SIGTERM.
	for text, want := range map[string]bool{"exit 1": false, "exit 130": true, "exit 143": true} {
		if got := wasSignaled(exec.Command("/bin/sh", "-c", text).Run()); got != want {
			t.Errorf("wasSignaled = %t after %q", got, text)
		}
	}
	signalErr := exec.Command("/bin/sh", "-c", "kill -TERM $$").Run()
	inWorld(t, func(w *world) {
		var ran recorder
		lb := w.newHost("lb")
		results := make(chan error) // of the runs for left; once it is closed, they succeed
		lb.cfg.On = []config.Handler{on("list", "alive", "left")}
		lb.execute = func(_ context.Context, p *program) error {
			ran.add(p.getenv("G2G_EVENT"))
			if p.getenv("G2G_EVENT") == "left" {
				return <-results
			}
			return nil
		}
		lb.join(pki.Server)
		w.eventually(ran.equals("alive"))

		// The founder leaves, and a signal ends the handler for that event.
		w.founder.stop()
		results <- signalErr
		close(results)
		synctest.Wait() // the run is waiting to see whether the node stops too
		lb.stop()
		lb.start()
		w.eventually(ran.equals("alive; left; left"))
	})
}
