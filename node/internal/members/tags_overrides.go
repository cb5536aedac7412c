package members

import (
	"maps"
	"strings"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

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
