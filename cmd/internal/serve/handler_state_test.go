package serve

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// A node stops while the handler for v1 runs and two more broadcasts wait. Each broadcast starts at
// most once, in order, and the log names those that do not finish.
func TestQueuedBroadcastsAcrossRestart(t *testing.T) {
	testenv.Medium(t)
	const (
		all         = "v1; v2; v3; v4"
		lost        = "v1; v4"
		interrupted = `while a broadcast handler was running; it will not run again" broadcast=deploy`
	)
	stop := func(h, _ *machine) { h.stop() }
	overwrite := func(h *machine, change func(string) string) {
		path := filepath.Join(h.dir, store.HandlerQueueFile)
		data, err := os.ReadFile(path)
		h.w.must(err)
		h.w.must(os.WriteFile(path, []byte(change(string(data))), 0o600))
	}
	for name, c := range map[string]struct {
		down     func(h, sender *machine) // takes h down; v4 is then sent before h restarts
		ran, log string                   // the payloads that ran, and a part of the log
	}{
		"orderly": {stop, all, interrupted},
		"killed":  {func(h, _ *machine) { h.kill(); h.log.Reset() }, all, interrupted},
		"twice":   {func(h, _ *machine) { h.stop(); h.start(); h.stop() }, all, interrupted},
		"killed before the node saved what it had heard": {func(h, _ *machine) {
			h.kill()
			h.w.must(os.Remove(filepath.Join(h.dir, store.HeardFile)))
		}, all, interrupted},
		"sender evicted meanwhile": {func(h, sender *machine) {
			h.stop()
			// The eviction applies, although the only server that could confirm it is stopped.
			if err := h.w.founder.Evict(context.Background(), sender.ID(), "test"); !errors.Is(err, node.ErrUnreachable) {
				h.w.must(fmt.Errorf("evict: got %w, want ErrUnreachable", err))
			}
		}, lost, interrupted},
		"sender forged": {func(h, sender *machine) {
			h.stop()
			overwrite(h, strings.NewReplacer(sender.ID().String(), h.w.founder.ID().String()).Replace)
		}, lost, "does not belong to the sender"},
		"handler changed": {func(h, _ *machine) {
			h.stop()
			h.cfg.On = []config.Handler{on("other", "user")}
		}, lost, "the handler was changed or removed"},
		"long downtime": {func(h, sender *machine) {
			h.stop()
			sender.stop()
			time.Sleep(host.BroadcastLife + time.Second)
			sender.start()
		}, lost, "stopped for too long"},
		"damaged file": {func(h, _ *machine) {
			h.stop()
			overwrite(h, func(s string) string { return s[:len(s)/2] })
		}, lost, "failed to load the queued broadcasts"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				var ran recorder
				sender, h := w.founder, w.newHost("app")
				if strings.HasPrefix(name, "sender ") { // these cases need a third node
					sender = w.newHost("sender").join(pki.Server)
				}
				h.cfg.On = []config.Handler{on("deploy", "broadcast:deploy")}
				h.execute = func(ctx context.Context, p *program) error {
					ran.add(strings.TrimSpace(p.input))
					if p.input == "v1\n" {
						return pause(ctx, time.Hour)
					}
					return nil
				}
				h.join(pki.Server)
				for _, version := range []string{"v1", "v2", "v3"} {
					w.must(sender.Broadcast(context.Background(), "deploy", []byte(version)))
					w.eventually(ran.equals("v1"))
					time.Sleep(time.Second)
				}
				synctest.Wait()
				if !h.hasQueueFile() {
					t.Error("the queue is not on disk")
				}
				c.down(h, sender)
				w.must(w.founder.Broadcast(context.Background(), "deploy", []byte("v4")))
				h.start()
				w.eventually(ran.equals(c.ran))
				time.Sleep(5 * time.Second) // time for any unwanted run
				h.stop()
				w.must(ran.equals(c.ran)())
				if !strings.Contains(h.log.String(), c.log) || h.hasQueueFile() {
					t.Errorf("queue file left: %t; the log should contain %q:\n%s", h.hasQueueFile(), c.log, &h.log)
				}
			})
		})
	}
}

// Handlers also run if nothing can be saved, and the log names what is lost at shutdown.
func TestHandlersWithoutDisk(t *testing.T) {
	inWorld(t, func(w *world) {
		var ran recorder
		h := w.newHost("app")
		// A nonempty directory in the place of each state file makes every save fail.
		for _, name := range []string{store.HandlerQueueFile, store.HandlerMembersFile} {
			w.must(os.MkdirAll(filepath.Join(h.dir, name, "in-the-way"), 0o700))
		}
		h.cfg.On = []config.Handler{on("record", "alive", "broadcast")}
		h.execute = func(ctx context.Context, p *program) error {
			ran.add(strings.Fields(p.input)[0])
			if p.input == "slow\n" {
				return pause(ctx, time.Hour)
			}
			return nil
		}
		h.join(pki.Server)
		w.eventually(ran.equals("founder"))
		w.must(h.Broadcast(context.Background(), "first", []byte("slow")))
		w.must(h.Broadcast(context.Background(), "second", []byte("queued")))
		w.eventually(ran.equals("founder; slow"))
		h.stop()
		if !strings.Contains(h.log.String(), `did not run for a broadcast" broadcast=second`) {
			t.Errorf("the log does not name the lost broadcast:\n%s", &h.log)
		}
	})
}

// queueBehindSlowRun restarts the founder with a handler that blocks on an alive event until finish is called, and
// queues broadcast v1 behind that run. The handler records the payloads of broadcasts in ran.
func queueBehindSlowRun(w *world, ran *recorder) (h *machine, finish func()) {
	h = w.founder
	finished := make(chan struct{})
	h.stop()
	h.cfg.On = []config.Handler{on("deploy", "broadcast", "alive")}
	h.cfg.Handlers.Serf = true // the node reports itself as alive
	h.execute = func(ctx context.Context, p *program) error {
		if p.getenv("G2G_EVENT") == "broadcast" {
			ran.add(strings.TrimSpace(p.input))
		} else {
			select {
			case <-finished:
			case <-ctx.Done():
			}
		}
		return ctx.Err()
	}
	h.start()
	time.Sleep(2 * pollInterval)
	w.must(h.Broadcast(context.Background(), "deploy", []byte("v1")))
	synctest.Sleep(time.Second)
	return h, func() { close(finished) }
}

// A saved broadcast does not run while its start cannot be recorded, or it would run twice.
func TestDiskFailsAfterBroadcastIsSaved(t *testing.T) {
	for name, fail := range map[string]func(*machine){
		"unreadable": func(h *machine) { h.handlers.state.queue.dir = filepath.Join(h.dir, "missing") },
		"after a save that took effect but reported an error": func(h *machine) {
			const readOnly = "copy" // the store refuses to write or remove this name
			h.w.must(os.Link(filepath.Join(h.dir, store.HandlerQueueFile), filepath.Join(h.dir, readOnly)))
			h.handlers.state.queue.name = readOnly
			h.handlers.memberQueue.jobs[1].saved = false // the job for v1, as a save that reports an error leaves it
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				var ran recorder
				h, finish := queueBehindSlowRun(w, &ran)
				h.handlers.state.queue.mu.Lock()
				fail(h)
				h.handlers.state.queue.mu.Unlock()
				finish()
				time.Sleep(5 * time.Second)
				w.must(ran.equals("")())

				// A restart undoes the fault, and v1 runs once.
				h.stop()
				h.start()
				w.eventually(ran.equals("v1"))
			})
		})
	}
}

// Downtime counts from when the node stopped, not from when the queue last changed.
func TestLongWaitIsNotDowntime(t *testing.T) {
	// In both cases, v1 was queued more than host.BroadcastLife ago, but the node was down for less than that.
	for name, down := range map[string]func(*machine){
		"crash": func(h *machine) {
			time.Sleep(host.BroadcastLife + time.Second)
			h.kill()
		},
		"shutdown": func(h *machine) {
			h.stop()
			time.Sleep(host.BroadcastLife - time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				var ran recorder
				h, finish := queueBehindSlowRun(w, &ran)
				time.Sleep(refreshInterval / 2)
				down(h)
				finish()
				h.start()
				w.eventually(ran.equals("v1"))
			})
		})
	}
}

// The node keeps its data directory until handlers have saved for the last time.
func TestLastSavePrecedesUnlock(t *testing.T) {
	inWorld(t, func(w *world) {
		n := w.founder.Node
		allowSave := make(chan struct{}) // closing it lets the handlers save for the last time
		cfg := config.Config{On: []config.Handler{on("deploy", "broadcast")}}
		h := newHandlers(lateNode{n, allowSave}, cfg, w.founder.dir, nil, slog.New(slog.DiscardHandler))
		w.founder.handlers = h
		h.start()
		go func() { _ = n.Close() }() // stop reports its error
		select {
		case <-n.Done():
			w.Error("the node released its data directory before the last save")
		case <-time.After(time.Minute):
		}
		close(allowSave)
		w.founder.stop()
		if _, err := n.HoldDir(); !errors.Is(err, node.ErrStopped) {
			w.Errorf("HoldDir returned %v after the node stopped", err)
		}
	})
}

// A lateNode delays the end of its events, and with it the last save, until end is closed.
type lateNode struct {
	*host.Node
	end chan struct{}
}

func (n lateNode) HandlerEvents() iter.Seq[host.Event] {
	return func(yield func(host.Event) bool) {
		n.Node.HandlerEvents()(yield)
		<-n.end
	}
}
