package serve

import (
	"os"
	"runtime/debug"
	"sync"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/g2g-net/g2g/node/config"
)

// Values for GOGC.
const (
	startGCPercent = 200 // with Go's default, the first collection would slow down the start
	proxyGCPercent = 400 // a node's heap is so small that proxying would collect many times a second

	startupTime = 20 * time.Second // a node has settled by then
)

// limitHeap makes Go collect garbage before the process reaches the memory limit of its cgroup, unless the
// environment sets GOMEMLIMIT. It leaves a third of the limit for the binary and the kernel's socket buffers.
func limitHeap() {
	if limit, err := memlimit.FromCgroup(); err == nil && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(int64(limit/3) * 2) //nolint:gosec // limits fit in an int64
	}
}

// A gcTuner spends memory to save CPU time while a node starts and while it has routes or forwards.
// A nil gcTuner does nothing.
type gcTuner struct {
	original int         // the GC percentage before tuneGC
	timer    *time.Timer // ends the startup period

	mu                 sync.Mutex
	starting, proxying bool
}

// tuneGC raises the GC percentage for startupTime, and for as long as the node has routes or forwards. It changes
// nothing and returns nil if the environment sets GOGC.
func tuneGC(c config.Config) *gcTuner {
	if os.Getenv("GOGC") != "" {
		return nil
	}
	t := &gcTuner{original: debug.SetGCPercent(startGCPercent), starting: true}
	t.configure(c)
	t.timer = time.AfterFunc(startupTime, func() { t.change(func() { t.starting = false }) })
	return t
}

func (t *gcTuner) configure(c config.Config) {
	t.change(func() { t.proxying = len(c.Routes)+len(c.Forwards) > 0 })
}

// stop restores the original setting.
func (t *gcTuner) stop() {
	t.change(func() {
		t.timer.Stop()
		t.starting, t.proxying = false, false
	})
}

// change runs update under the lock, and then sets the GC percentage that fits the new state.
func (t *gcTuner) change(update func()) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	update()
	switch {
	case t.proxying:
		debug.SetGCPercent(proxyGCPercent)
	case t.starting:
		debug.SetGCPercent(startGCPercent)
	default:
		debug.SetGCPercent(t.original)
	}
}
