package serve

import (
	"errors"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// As PID 1, the node reaps the orphans of its handlers and still gets each handler's exit status.
func TestReapsOrphansAsInit(t *testing.T) {
	if os.Getpid() != 1 {
		testenv.NeedRoot(t, "create a PID namespace")
		// Run this test again as PID 1 of a new namespace.
		c := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=5m")
		c.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID}
		if output, err := c.CombinedOutput(); errors.Is(err, syscall.EPERM) {
			testenv.Missing(t, "cannot create a PID namespace")
		} else if err != nil {
			t.Fatalf("%v\n%s", err, output)
		}
		return
	}
	t.Cleanup(startReaper(false))
	h := startHandlers(t, config.Handler{Event: []string{"query:exit"}, Run: script(
		`sleep 0.01 >/dev/null 2>&1 & echo $! >>"$OUT/orphans"; exit 7`)})
	const runs = 15
	var all sync.WaitGroup
	for range maxQueryHandlers {
		all.Go(func() {
			for range runs {
				_, err := h.answers["exit"](t.Context(), nil)
				if err == nil || !strings.HasSuffix(err.Error(), "exit status 7") {
					t.Errorf("got %v, want exit status 7", err)
				}
			}
		})
	}
	all.Wait()
	orphans := strings.Fields(h.read("orphans"))
	if len(orphans) != runs*maxQueryHandlers {
		t.Fatalf("%d orphans were started, want %d", len(orphans), runs*maxQueryHandlers)
	}
	for _, text := range orphans {
		pid, _ := strconv.Atoi(text)
		h.waitFor("the reaping of process "+text, func() bool { return syscall.Kill(pid, 0) != nil }) // signal 0 still succeeds for a zombie
	}
}
