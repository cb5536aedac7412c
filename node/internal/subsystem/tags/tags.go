// Package tags holds the tags that are set on a running node, and merges them with the configured
// ones. It must not select peers by their tags or write the configuration, and must not import
// another subsystem.
package tags

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/core/driver"
	"github.com/g2g-net/g2g/node/internal/core/lifecycle"
	"github.com/g2g-net/g2g/node/internal/core/nodeerr"
	"github.com/g2g-net/g2g/node/internal/core/report"
	"github.com/g2g-net/g2g/pki"
)

// Config lists what Tags needs.
type Config struct {
	Loop     *driver.Loop
	Life     *lifecycle.Life
	Settings func() *config.Config

	// Advertise updates the node's member record, if it has one.
	Advertise driver.Operation
}

// Tags is a node's own tags. It is safe for concurrent use.
type Tags struct {
	Config
	set atomic.Pointer[map[string]string] // overrides the configuration; replaced, never modified
}

// New returns the tags of a node that has only configured ones.
func New(cfg Config) *Tags {
	t := &Tags{Config: cfg}
	t.set.Store(&map[string]string{})
	return t
}

// With returns all tags of a node that has the given configured tags.
func (t *Tags) With(configured []string) map[string]string {
	tags := map[string]string{}
	maps.Copy(tags, pki.TagMap(configured))
	maps.Copy(tags, *t.set.Load())
	return tags
}

// Tags returns a copy of the node's tags.
func (t *Tags) Tags() map[string]string { return t.With(t.Settings().Tags) }

// List returns the node's tags with their origins, sorted by key.
func (t *Tags) List() (list []report.Tag) {
	set, tags := *t.set.Load(), t.Tags()
	for _, key := range slices.Sorted(maps.Keys(tags)) {
		tag := report.Tag{Key: key, Value: tags[key], Origin: "config"}
		if _, ok := set[key]; ok {
			tag.Origin = "set"
		}
		list = append(list, tag)
	}
	return list
}

// Change removes some tags and then sets others, or changes nothing. It also works before the node
// runs.
func (t *Tags) Change(ctx context.Context, set map[string]string, remove []string) (err error) {
	apply := func(now time.Time, m *gossip.Machine) { err = t.apply(now, m, set, remove) }
	if t.Life.BeforeRun(func() { apply(time.Now(), nil) }) {
		return err
	}
	if err := t.Loop.Do(ctx, apply); err != nil {
		return fmt.Errorf("change tags: %w", err)
	}
	return err
}

// apply removes and sets tags, then advertises the result. It restores the previous tags if that fails.
func (t *Tags) apply(now time.Time, m *gossip.Machine, set map[string]string, remove []string) error {
	before := t.set.Load()
	next := maps.Clone(*before)
	if err := t.remove(next, remove); err != nil {
		return err
	}
	maps.Copy(next, set)
	t.set.Store(&next)
	err := validate(t.Tags())
	if err == nil {
		err = t.Advertise(now, m)
	}
	if err != nil {
		t.set.Store(before)
		return fmt.Errorf("change tags: %w: %w", nodeerr.ErrInvalid, err)
	}
	return nil
}

// remove deletes keys from set, the tags that were set at run time. It fails for a key that is not in set.
func (t *Tags) remove(set map[string]string, keys []string) error {
	configured := pki.TagMap(t.Settings().Tags)
	for _, key := range keys {
		if _, ok := set[key]; ok {
			delete(set, key)
			continue
		}
		if _, ok := configured[key]; ok {
			return fmt.Errorf("tag %q: %w", key, nodeerr.ErrConfigured)
		}
		return fmt.Errorf("tag %q: %w on this node", key, nodeerr.ErrNoTag)
	}
	return nil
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
