package serve

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
)

// reloadTimeout limits how long a reload waits for a busy node.
const reloadTimeout = 10 * time.Second

// A reloader implements [host.Reloader] for the node of g2g serve.
type reloader struct {
	a     *cli.App
	dir   string
	flags config.Values // the flags of g2g serve, which still override the file
	log   cli.NodeLog
	node  configurable // set before the node runs
	gc    *gcTuner

	mu      sync.Mutex
	current config.Config     // the settings in effect
	origins map[string]string // of current, by key
}

// A configurable is a node whose settings can change while it runs.
type configurable interface {
	Reload(context.Context, config.Config) error
}

func newReloader(a *cli.App, o serveOptions, log cli.NodeLog, loaded config.Loaded) *reloader {
	r := &reloader{a: a, dir: o.dir, flags: o.flags, log: log, current: loaded.Config, origins: map[string]string{}}
	for _, e := range loaded.Entries() {
		r.origins[e.Key] = e.Origin
	}
	return r
}

// onHangup handles SIGHUP. Reload logs the result.
func (r *reloader) onHangup(ctx context.Context) {
	notifySystemd(r.a, "RELOADING=1"+monotonicLine())
	defer notifySystemd(r.a, "READY=1")
	settings, _ := r.Reload(ctx)
	r.logUndone(settings)
}

// logUndone logs the warnings that a command would have printed for a reload with the given result.
func (r *reloader) logUndone(settings []host.Setting) {
	var changes []api.ChangeView
	for _, s := range settings {
		if s.Live && s.Pending != nil {
			changes = append(changes, api.ChangeView{Key: s.Key, Old: s.Value, New: *s.Pending, Status: api.ChangeApplied})
		}
	}

	undone := api.UndoneBy(changes, config.Config{})
	if len(undone.Drains) > 0 {
		r.log.Warn("the reload ended a drain", "services", strings.Join(undone.Drains, ", "))
	}
	if len(undone.Tags) > 0 {
		r.log.Warn("the reload dropped saved tags", "tags", strings.Join(undone.Tags, ", "))
	}
}

// settings returns the settings in effect.
func (r *reloader) settings() config.Config {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.current
}

// Settings implements [host.Reloader].
func (r *reloader) Settings() ([]host.Setting, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	next, err := r.load()
	if err != nil {
		next = config.Loaded{Config: r.current}
	}
	return r.compare(next), err
}

// Reload implements [host.Reloader].
func (r *reloader) Reload(ctx context.Context) ([]host.Setting, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	next, err := r.load()
	if err == nil {
		err = r.apply(ctx, next.Config)
	}
	if err != nil {
		r.log.Error("failed to reload configuration, keeping the current settings", "error", cli.Reason(err))
		return nil, err
	}
	cli.RememberConfig(r.dir)
	differences := r.compare(next)
	r.current = r.current.WithLive(next.Config)
	// A setting that waits for a restart keeps the origin of its running value.
	for _, s := range differences {
		if s.Live || s.Pending == nil {
			r.origins[s.Key] = next.Origin(s.Key)
		}
	}
	logWarnings(r.log, next)
	r.logChanges(differences)
	return differences, nil
}

// load reads the configuration. It fails if the file that supplies current settings is missing or cut off, because
// that is more likely an accident than a request for the defaults. The caller holds mu.
func (r *reloader) load() (config.Loaded, error) {
	path := filepath.Join(r.dir, config.FileName)
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		for _, origin := range r.origins {
			if strings.HasPrefix(origin, "file ") {
				return config.Loaded{}, fmt.Errorf("%s is missing; to return to the default settings, create an empty file", path)
			}
		}
	}
	loaded, err := config.Load(r.dir, r.a.Getenv, r.flags)
	if info, statErr := os.Stat(path); err == nil && statErr == nil && info.Size() > 0 {
		if loss, lost := cli.FindConfigLoss(r.dir, loaded); lost {
			return config.Loaded{}, fmt.Errorf("%s; %s", loss.What, loss.Remedy)
		}
	}
	return loaded, err
}

// apply changes the node's settings first, because only the node can reject them. It ignores the
// cancellation of ctx, so that a client that disconnects cannot leave a change half applied.
func (r *reloader) apply(ctx context.Context, next config.Config) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), reloadTimeout)
	defer cancel()
	if err := r.node.Reload(ctx, next); err != nil {
		return err
	}
	limitHeap() // a pod can be resized while it runs
	r.gc.configure(next)
	return r.log.Set(next.Log)
}

// compare returns the settings in effect, with their differences from next. The caller holds mu.
func (r *reloader) compare(next config.Loaded) []host.Setting {
	// Keys and Entries list the settings in the same order.
	keys := config.Keys()
	running := config.Loaded{Config: r.current}.Entries()
	settings := make([]host.Setting, len(keys))
	for i, e := range next.Entries() {
		s := host.Setting{Key: e.Key, Value: running[i].Value, Origin: r.origins[e.Key], Live: keys[i].Live}
		if e.Value != s.Value {
			s.Pending, s.PendingOrigin = &e.Value, e.Origin
		}
		if value, ok := next.Overridden(e.Key); ok {
			s.Overridden = &value
		}
		settings[i] = s
	}
	return settings
}

// logChanges logs the settings that a reload has changed, and those that wait for a restart. The argument is the
// result of compare from before the reload took effect.
func (r *reloader) logChanges(before []host.Setting) {
	var changed, waiting []string
	for _, s := range before {
		switch {
		case s.Pending == nil:
		case s.Live:
			changed = append(changed, s.Key)
			r.log.Info("setting changed", "key", s.Key, "was", s.Value, "is", *s.Pending, "origin", s.PendingOrigin)
		default:
			waiting = append(waiting, s.Key)
			r.log.Info("setting takes effect on restart", "key", s.Key,
				"running", s.Value, "wanted", *s.Pending, "origin", s.PendingOrigin)
		}
	}
	if len(waiting) > 0 {
		r.log.Warn("some changed settings require a restart", "keys", strings.Join(waiting, ", "))
	}
	r.log.Info("configuration reloaded", "changed", len(changed), "waiting", len(waiting))
}
