package serve

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node/broadcasts"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// A node stops while the handler for v1 runs and two more broadcasts wait. Each broadcast starts at
// most once, in order, and the log names those that do not finish.
func TestQueuedBroadcastsAcrossRestart(t *testing.T) {
	const (
		all         = "v1; v2; v3; v4"
		lost        = "v1; v4"
		interrupted = `while a broadcast handler was running; it will not run again" broadcast=deploy`
	)
	stop := func(h, _ *host) { h.stop() }
	overwrite := func(h *host, change func(string) string) {
		path := filepath.Join(h.dir, store.HandlerQueueFile)
		data, err := os.ReadFile(path)
		h.w.must(err)
		h.w.must(os.WriteFile(path, []byte(change(string(data))), 0o600))
	}
	for name, c := range map[string]struct {
		down     func(h, sender *host)
		ran, log string
	}{
		"orderly": {stop, all, interrupted},
		"killed":  {func(h, _ *host) { h.kill(); h.log.Reset() }, all, interrupted},
		"twice":   {func(h, _ *host) { h.stop(); h.start(); h.stop() }, all, interrupted},
		"killed before the node saved what it had heard": {func(h, _ *host) {
			h.kill()
			h.w.must(os.Remove(filepath.Join(h.dir, store.HeardFile)))
		}, all, interrupted},
		"sender evicted meanwhile": {func(h, sender *host) {
			h.stop()
			h.w.must(h.w.founder.Evict(context.Background(), sender.ID(), "test"))
		}, lost, interrupted},
		"sender forged": {func(h, sender *host) {
			h.stop()
			overwrite(h, strings.NewReplacer(sender.ID().String(), h.w.founder.ID().String()).Replace)
		}, lost, "does not belong to the sender"},
		"handler changed": {func(h, _ *host) {
			h.stop()
			h.cfg.On = []config.Handler{on("other", "user")}
		}, lost, "the handler was changed or removed"},
		"long downtime": {func(h, sender *host) {
			h.stop()
			sender.stop()
			time.Sleep(broadcasts.Life + time.Second)
		}, lost, "stopped for too long"},
		"damaged file": {func(h, _ *host) {
			h.stop()
			overwrite(h, func(s string) string { return s[:len(s)/2] })
		}, lost, "failed to load the queued broadcasts"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				var ran recorder
				sender, h := w.newHost("sender").join(pki.Server), w.newHost("app")
				h.cfg.On = []config.Handler{on("deploy", "broadcast:deploy")}
				h.execute = func(ctx context.Context, p *program) error {
					if ran.add(strings.TrimSpace(p.input)); p.input == "v1\n" {
						return pause(ctx, time.Hour)
					}
					return nil
				}
				h.join(pki.Server)
				time.Sleep(15 * time.Second)
				for _, version := range []string{"v1", "v2", "v3"} {
					w.must(sender.Broadcast(context.Background(), "deploy", []byte(version)))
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
				time.Sleep(5 * time.Second)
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
		for _, name := range []string{store.HandlerQueueFile, store.HandlerMembersFile} {
			w.must(os.MkdirAll(filepath.Join(h.dir, name, "in-the-way"), 0o700))
		}
		h.cfg.On = []config.Handler{on("record", "alive", "broadcast")}
		h.execute = func(ctx context.Context, p *program) error {
			if ran.add(strings.Fields(p.input)[0]); p.input == "slow\n" {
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
