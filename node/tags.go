package node

import (
	"context"

	"github.com/g2g-net/g2g/node/internal/core"
)

// Errors returned by [Node.RemoveTags]. In both cases, no tags are removed.
var (
	// ErrConfigured means that the tag is set in the node's configuration or by "g2g tags set",
	// so it can be removed only there.
	ErrConfigured = core.ErrConfigured

	// ErrNoTag means that the node has no tag with the given key.
	ErrNoTag = core.ErrNoTag
)

// Tags returns a copy of this node's tags, including those set with [Node.SetTags].
func (n *Node) Tags() map[string]string { return n.instance().Tags.Tags() }

// SetTags atomically adds or replaces tags. These tags override those from the configuration and from
// "g2g tags set", and are lost on restart. Peers see the change within a second or two. SetTags can be
// called before the node runs, for example in Options.Setup.
func (n *Node) SetTags(ctx context.Context, tags map[string]string) error {
	return n.instance().Tags.Change(ctx, tags, nil)
}

// RemoveTags atomically removes tags that were set with [Node.SetTags]. It returns [ErrConfigured]
// for a tag that was set in another way, and [ErrNoTag] for a tag that does not exist.
func (n *Node) RemoveTags(ctx context.Context, keys ...string) error {
	return n.instance().Tags.Change(ctx, nil, keys)
}
