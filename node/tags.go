package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/pki"
)

// Errors returned by [Node.RemoveTags]. In both cases, no tags are removed.
var (
	// ErrConfigured means that the tag is set in the node's configuration, so it can be removed
	// only by changing the configuration.
	ErrConfigured = errors.New("the tag is set in the configuration and must be removed there")

	// ErrNoTag means that the node has no tag with the given key.
	ErrNoTag = admin.ErrNoTag
)

// ownTags are those that were set while the node runs. They go before the configuration's.
type ownTags struct {
	mu  sync.Mutex
	set map[string]string
}

// with are all tags of a node with this configuration.
func (o *ownTags) with(configured []string) map[string]string {
	o.mu.Lock()
	defer o.mu.Unlock()
	tags := map[string]string{}
	maps.Copy(tags, pki.TagMap(configured))
	maps.Copy(tags, o.set)
	return tags
}

// Tags returns a copy of this node's tags, including those set with [Node.SetTags].
func (n *Node) Tags() map[string]string { return n.tags.with(n.cfg.Load().Tags) }

// SetTags atomically adds or replaces tags. These tags override those in the configuration and are
// lost on restart. Peers see the change within a second or two. SetTags can be called before the
// node runs, for example in Options.Setup.
func (n *Node) SetTags(ctx context.Context, tags map[string]string) error {
	return n.changeTags(ctx, func(set map[string]string) error {
		maps.Copy(set, tags)
		return nil
	})
}

// RemoveTags atomically removes tags that were set with [Node.SetTags]. It returns [ErrConfigured]
// for a tag that is set only in the configuration, and [ErrNoTag] for a tag that does not exist.
func (n *Node) RemoveTags(ctx context.Context, keys ...string) error {
	return n.changeTags(ctx, func(set map[string]string) error { return n.removeTags(set, keys) })
}

func (n *Node) removeTags(set map[string]string, keys []string) error {
	configured := pki.TagMap(n.cfg.Load().Tags)
	for _, key := range keys {
		if _, ok := set[key]; ok {
			delete(set, key)
			continue
		}
		if _, ok := configured[key]; ok {
			return fmt.Errorf("tag %q: %w", key, ErrConfigured)
		}
		return fmt.Errorf("tag %q: %w on this node", key, admin.ErrNoTag)
	}
	return nil
}

// changeTags makes another set of tags count, or none of the change.
func (n *Node) changeTags(ctx context.Context, change func(set map[string]string) error) error {
	var fault error
	apply := func(now time.Time, machine *gossip.Machine) {
		n.tags.mu.Lock()
		before := n.tags.set
		next := maps.Clone(before)
		if next == nil {
			next = map[string]string{}
		}
		if fault = change(next); fault == nil {
			n.tags.set = next
		}
		n.tags.mu.Unlock()
		if fault == nil {
			fault = n.tellTags(now, machine)
		}
		if fault != nil {
			n.tags.mu.Lock()
			n.tags.set = before
			n.tags.mu.Unlock()
		}
	}
	if n.life.before(func() { apply(time.Now(), nil) }) {
		return fault
	}
	if err := n.do(ctx, apply); err != nil {
		return fmt.Errorf("change tags: %w", err)
	}
	return fault
}

func (n *Node) tellTags(now time.Time, machine *gossip.Machine) error {
	tags := n.Tags()
	for key := range tags { // the order decides only which fault is told
		if strings.Contains(key, "=") {
			return fmt.Errorf("change tags: %w: key %.80q must not contain '='", ErrInvalid, key)
		}
	}
	if err := pki.CheckTags(pki.TagList(tags)); err != nil {
		return fmt.Errorf("change tags: %w: %w", ErrInvalid, err)
	}
	m := n.member.Load()
	if machine == nil || m == nil {
		return nil // they count once it joins
	}
	if err := machine.Configure(now, n.settings(m, *n.cfg.Load())); err != nil {
		return fmt.Errorf("change tags: %w: %w", ErrInvalid, err)
	}
	return nil
}

// ChangeTags is SetTags and RemoveTags in one change, for the admin API. It gives all that the node has then.
func (n doors) ChangeTags(ctx context.Context, set map[string]string, remove []string) ([]admin.Tag, error) {
	if len(set)+len(remove) > 0 {
		err := n.changeTags(ctx, func(all map[string]string) error {
			if err := n.removeTags(all, remove); err != nil {
				return err
			}
			maps.Copy(all, set)
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return n.listTags(), nil
}

func (n *Node) listTags() (list []admin.Tag) {
	n.tags.mu.Lock()
	set := n.tags.set
	n.tags.mu.Unlock()
	tags := n.Tags()
	for _, key := range slices.Sorted(maps.Keys(tags)) {
		t := admin.Tag{Key: key, Value: tags[key], Origin: "config"}
		if _, ok := set[key]; ok {
			t.Origin = "set"
		}
		list = append(list, t)
	}
	return list
}
