package members

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/g2g-net/g2g/node/store"
)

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
