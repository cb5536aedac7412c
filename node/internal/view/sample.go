package view

import "github.com/g2g-net/g2g/pki"

// A new member copies its neighbors' views, and existing peers keep their slots, so full views would all hold the
// oldest members. That overlap is useful, because it lets gossip carry their heartbeats. The sample adds what is
// missing: a few slots for members that were met at random, whatever their age. A wholly random view would need a
// probe, and so a handshake, for every entry.

// MaxSampled is the number of slots that a full view gives to its sample, not counting active peers.
const MaxSampled = 48

// SampleSize returns MaxSampled, or the same share of a view that a test has made smaller.
func (v *View) SampleSize() int { return min(v.size, MaxServers) * MaxSampled / MaxServers }

// OnlySampled reports whether the view holds the peer for no other reason than the sample. Few of this node's
// neighbors list such a peer, so gossip brings neither its heartbeats nor the refutation of a suspicion.
func (e *Entry) OnlySampled() bool { return e.Sampled && !e.protected() }

// SqueezeSample is [View.Squeeze] for a peer that enters the sample.
//
// A branch of the admission tree has no larger share of the sample than of the view. Once c's branch has its share,
// c replaces the peer of that branch that was sampled first. A member therefore cannot fill the sample by admitting
// many nodes, and the choice does not depend on IDs, which it could generate at will.
func (v *View) SqueezeSample(c *MemberRecord) (dropped pki.ID, ok bool) {
	for t := v.tree.closest(pathOf(c)); t != nil; t = t.parent {
		share := (t.size*v.SampleSize() + v.size - 1) / v.size // rounded up, so that every member can be sampled
		count, first := t.sampled()
		if count < share {
			continue
		}
		if first == nil {
			return pki.ID{}, false
		}
		v.Drop(first.ID)
		return first.ID, true
	}
	return v.Squeeze(c)
}

// sampled counts the sampled peers in t that are not active. It also returns the one that was added first among
// those that may be dropped, or nil.
func (t *branch) sampled() (count int, first *Entry) {
	t.each(func(e *Entry) {
		if !e.Sampled || e.Active {
			return
		}
		count++
		if !e.Pinned && (first == nil || e.FirstSeen.Before(first.FirstSeen)) {
			first = e
		}
	})
	return count, first
}
