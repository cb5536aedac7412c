package access

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// ErrStillMember means that a node has neither been evicted nor expired.
var ErrStillMember = errors.New("is still a member")

// An End says when a node was evicted, or when its membership expired.
type End struct {
	At time.Time // zero if neither is known

	// Proven is false if the node's chain is unknown, and neither a root nor the founder key has evicted it. Any
	// member can sign a record that names such a node.
	Proven bool
}

// EndOf returns the end of a node's membership.
func (n *Network) EndOf(id pki.ID) End {
	l := n.current(id)
	if l != nil && n.member(l).State == Expired {
		return End{At: time.Unix(l.ends, 0), Proven: true}
	}

	at := n.EvictedAt(id)
	byRoot := func(s records.SignedRevocation) bool { return s.Out && n.isRootOrFounder(s.Signer) }
	hasProof := l != nil || slices.ContainsFunc(n.about[subject{node: id}], byRoot)
	return End{At: at, Proven: hasProof && !at.IsZero()}
}

func (n *Network) isRootOrFounder(key pki.Key) bool {
	l := n.current(key.ID())
	return key == n.Founder || (l != nil && l.parent == nil && hasAccess(l))
}

// Knows reports whether an admission chain of a node is known.
func (n *Network) Knows(id pki.ID) bool { return n.current(id) != nil }

// CheckPurge returns an error unless signer may delete the samples of origin on all members. Its membership must have
// ended, and signer must have the authority to evict it. The zero ID stands for the samples whose origin is unknown.
// Nobody can prove authority over those, or over a node whose chain is unknown, so they need a root or the founder key.
func (n *Network) CheckPurge(signer pki.Key, origin pki.ID) error {
	l := n.current(origin)
	ended := origin.IsZero() || n.EndOf(origin).Proven
	switch {
	case !ended && l == nil:
		return fmt.Errorf("no member that answered has a record of %s, so it %w as far as they know; evict it with --founder-key FILE",
			n.label(origin), ErrStillMember)
	case !ended:
		return fmt.Errorf("%s %w; evict it first", n.label(origin), ErrStillMember)
	case l != nil && !n.hasAuthority(signer, l):
		return fmt.Errorf("%s %w%s", n.label(origin), ErrNotAbove, n.whereToRun(l))
	case l == nil && !n.isRootOrFounder(signer):
		return Refusal("this node cannot prove that the origin joined through it; run this on a root, such as the first node, or pass --founder-key FILE")
	}
	return nil
}
