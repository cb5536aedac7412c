package access

import (
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// ErrStillMember means that a node has neither been evicted nor expired.
var ErrStillMember = errors.New("is still a member")

// EndedAt returns when a node was evicted or its membership expired, or the zero time if neither is known.
func (n *Network) EndedAt(id pki.ID) time.Time {
	if l := n.current(id); l != nil && n.member(l).State == Expired {
		return time.Unix(l.ends, 0)
	}
	return n.EvictedAt(id)
}

// Knows reports whether an admission chain of a node is known.
func (n *Network) Knows(id pki.ID) bool { return n.current(id) != nil }

// CheckPurge returns an error unless signer may delete the samples of origin on all members. Its membership must have
// ended, and signer must have the authority to evict it. The zero ID stands for the samples whose origin is unknown.
// Nobody can prove authority over those, or over a node whose chain is unknown, so they need a root or the founder key.
func (n *Network) CheckPurge(signer pki.Key, origin pki.ID) error {
	if !origin.IsZero() && n.EndedAt(origin).IsZero() {
		return fmt.Errorf("%s %w; evict it first", n.label(origin), ErrStillMember)
	}

	if l := n.current(origin); l != nil {
		if !n.hasAuthority(signer, l) {
			return fmt.Errorf("%s %w%s", n.label(origin), ErrNotAbove, n.whereToRun(l))
		}
		return nil
	}

	own := n.current(signer.ID())
	isRoot := own != nil && own.parent == nil && hasAccess(own)
	if !isRoot && signer != n.Founder {
		return Refusal("the admission of the origin is unknown; run this on a root, such as the first node, or pass --founder-key FILE")
	}
	return nil
}
