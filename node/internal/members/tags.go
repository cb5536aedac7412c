package members

import (
	"context"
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
