package members

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// An operator's tags are stored in the data directory. A program's are temporary, because the program sets them again when
// it starts.

// TagsConfig lists what Tags needs.
type TagsConfig struct {
	Dir      *store.Dir
	Loop     *core.Loop
	Life     *core.Life
	Log      *slog.Logger
	Settings func() *config.Config

	// Advertise updates the node's member record, if it has one.
	Advertise core.Operation
}

// Tags is a node's own tags. It is safe for concurrent use.
type Tags struct {
	TagsConfig
	set atomic.Pointer[overrides] // replaced, never modified

	// fileMu serializes the changes of the stored tags. It is held during writes, so the event loop must not take it.
	fileMu sync.Mutex
}

// NewTags returns the tags of a node that has only configured ones.
func NewTags(cfg TagsConfig) *Tags {
	t := &Tags{TagsConfig: cfg}
	t.set.Store(&overrides{stored: map[string]store.Tag{}, temporary: map[string]string{}})
	return t
}

// With returns all tags of a node that has the given configured tags.
func (t *Tags) With(configured []string) map[string]string { return t.set.Load().over(configured) }

// Tags returns a copy of the node's tags.
func (t *Tags) Tags() map[string]string { return t.With(t.Settings().Tags) }

// List returns the node's tags with their origins, sorted by key.
func (t *Tags) List() (list []core.Tag) {
	configured := t.Settings().Tags
	set := t.set.Load().inForce(configured)
	tags := set.over(configured)
	for _, key := range slices.Sorted(maps.Keys(tags)) {
		tag := core.Tag{Key: key, Value: tags[key], Origin: "config"}
		if set.has(key) {
			tag.Origin = "set"
		}
		list = append(list, tag)
	}
	return list
}

// Change removes some of the program's tags and then sets others, or changes nothing. It also works before the node runs.
func (t *Tags) Change(ctx context.Context, set map[string]string, remove []string) error {
	return t.apply(ctx, func(o *overrides) error {
		for _, key := range remove {
			if _, ok := o.temporary[key]; !ok {
				return cannotRemove(key, o.over(t.Settings().Tags))
			}
			delete(o.temporary, key)
		}
		maps.Copy(o.temporary, set)
		return nil
	})
}

// An edit changes a private copy of the overrides.
type edit func(*overrides) error

// edited returns the overrides after an edit, if the node's tags are then valid.
func (t *Tags) edited(change edit) (*overrides, error) {
	configured := t.Settings().Tags
	next := t.set.Load().inForce(configured)
	if err := change(next); err != nil {
		return nil, err
	}
	if err := validate(next.over(configured)); err != nil {
		return nil, invalid(err)
	}
	return next, nil
}

// apply makes an edit and advertises the result. It restores the previous tags if that fails.
func (t *Tags) apply(ctx context.Context, change edit) (err error) {
	apply := func(now time.Time, m *gossip.Machine) {
		var next *overrides
		if next, err = t.edited(change); err != nil {
			return
		}
		before := t.set.Swap(next)
		if advertiseErr := t.Advertise(now, m); advertiseErr != nil {
			t.set.Store(before)
			err = invalid(advertiseErr)
		}
	}
	if t.Life.BeforeRun(func() { apply(time.Now(), nil) }) {
		return err
	}
	if err := t.Loop.Do(ctx, apply); err != nil {
		return fmt.Errorf("change tags: %w", err)
	}
	return err
}

func invalid(err error) error { return fmt.Errorf("change tags: %w: %w", core.ErrInvalid, err) }

// cannotRemove returns the error for a key that the caller has not set, on a node with the given tags.
func cannotRemove(key string, tags map[string]string) error {
	if _, ok := tags[key]; ok {
		return fmt.Errorf("tag %q: %w", key, core.ErrConfigured)
	}
	return fmt.Errorf("tag %q: %w on this node", key, core.ErrNoTag)
}

// validate checks tags. It rejects '=' in a key first, because the key=value form would hide that error.
func validate(tags map[string]string) error {
	for key := range tags {
		if strings.Contains(key, "=") {
			return fmt.Errorf("key %.80q must not contain '='", key)
		}
	}
	return pki.CheckTags(pki.TagList(tags))
}

// overrides are the tags that take precedence over the configured ones. A temporary tag also hides a stored one.
type overrides struct {
	stored    map[string]store.Tag
	temporary map[string]string
}

// inForce returns a copy of o without the stored tags that have yielded, because the configured value of their key has
// changed since they were set.
func (o *overrides) inForce(configured []string) *overrides {
	stored := maps.Clone(o.stored)
	maps.DeleteFunc(stored, func(key string, tag store.Tag) bool { return tag.Overrides != withKey(configured, key) })
	return &overrides{stored: stored, temporary: maps.Clone(o.temporary)}
}

// over returns all tags of a node that has the given configured tags.
func (o *overrides) over(configured []string) map[string]string {
	tags := map[string]string{}
	maps.Copy(tags, pki.TagMap(configured))
	for key, tag := range o.inForce(configured).stored {
		tags[key] = tag.Value
	}
	maps.Copy(tags, o.temporary)
	return tags
}

func (o *overrides) has(key string) bool {
	_, stored := o.stored[key]
	_, temporary := o.temporary[key]
	return stored || temporary
}

// withKey returns the key=value tag that has the given key, or the empty string.
func withKey(tags []string, key string) string {
	return lists.Find(tags, func(tag string) bool { return strings.HasPrefix(tag, key+"=") })
}

// Load applies the stored tags, before the node runs. Neither a damaged file nor too many tags keep the node from
// starting, because only a running node can remove them.
func (t *Tags) Load() {
	saved, err := t.Dir.Tags()
	if err != nil {
		t.Log.Warn("some tags from g2g tags set are lost; set them again", "error", err)
	}

	configured := t.Settings().Tags
	loaded := &overrides{stored: map[string]store.Tag{}, temporary: map[string]string{}}
	for _, key := range slices.Sorted(maps.Keys(saved)) {
		loaded.stored[key] = saved[key]
		if err := validate(loaded.over(configured)); err != nil {
			delete(loaded.stored, key)
			t.Log.Warn("dropped a tag from g2g tags set that does not fit beside the configured ones", "key", key, "error", err)
		}
	}

	loaded = loaded.inForce(configured)
	t.set.Store(loaded)
	if err != nil || !maps.Equal(saved, loaded.stored) {
		t.tidyFile(loaded.stored)
	}
}

// Store removes some tags and then stores others, or changes nothing. It replaces the program's tags with the same keys.
// It waits for the disk.
func (t *Tags) Store(ctx context.Context, set map[string]string, remove []string) error {
	t.fileMu.Lock()
	defer t.fileMu.Unlock()

	configured := t.Settings().Tags
	change := func(o *overrides) error {
		for _, key := range remove {
			if !o.has(key) {
				return cannotRemove(key, o.over(configured))
			}
			delete(o.stored, key)
			delete(o.temporary, key)
		}
		for key, value := range set {
			o.stored[key] = store.Tag{Value: value, Overrides: withKey(configured, key)}
			delete(o.temporary, key)
		}
		return nil
	}

	// The write comes first, so that peers never see a change that a crash would undo.
	next, err := t.edited(change)
	if err != nil {
		return err
	}
	if err = t.Dir.SaveTags(next.stored); err != nil {
		err = fmt.Errorf("change tags: %w", err)
		t.tidyFile(t.set.Load().stored) // a write can fail after it has replaced the file
		return err
	}
	if err := t.apply(ctx, change); err != nil {
		return errors.Join(err, t.Dir.SaveTags(t.set.Load().stored))
	}
	return nil
}

// Reconfigured deletes the stored tags that have yielded to a change of the configured ones, so that they do not return if
// that change is undone. The event loop must not call it.
func (t *Tags) Reconfigured(previous []string) {
	if slices.Equal(previous, t.Settings().Tags) {
		return
	}
	t.fileMu.Lock()
	defer t.fileMu.Unlock()

	// This edit changes nothing itself, but every edit starts from the tags that are in force.
	if err := t.apply(t.Life.Context(), func(*overrides) error { return nil }); err != nil {
		return // the tags have yielded all the same, and the next start deletes them
	}
	stored := t.set.Load().stored
	if saved, _ := t.Dir.Tags(); !maps.Equal(saved, stored) {
		t.tidyFile(stored)
	}
}

// tidyFile saves tags that are in effect whether or not that succeeds.
func (t *Tags) tidyFile(stored map[string]store.Tag) {
	if err := t.Dir.SaveTags(stored); err != nil {
		t.Log.Warn("cannot update the stored tags", "error", err)
	}
}
