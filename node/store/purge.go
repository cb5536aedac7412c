package store

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// A purge is not signed, so a store applies one from a peer only if the origin's membership has ended. The store
// cannot know that, and finding out can take seconds. It therefore returns the purge to its caller as a dispute.
//
// A purge of an origin for which the store has no manifest deletes nothing, and is stored unchecked. Otherwise, a new
// node would never have the same hash as its peers, which keep the purges that earlier releases made of members. Such
// a purge is disputed once a manifest of the origin arrives, even an older one.

// purgeSkew is how far a purge may be ahead of the clock. Without a limit, a purge with the highest
// version could never be overridden.
const purgeSkew = 24 * time.Hour

// Purge deletes the samples of another origin, here and on every peer that pulls from this node. The caller must have
// checked that the origin's membership has ended. The zero ID selects the stored samples whose origin is unknown.
// Purge returns how many samples it removed here.
func (s *Samples) Purge(now time.Time, origin pki.ID) (removed int, err error) {
	return s.removing("purge data", now, func() error {
		if origin.IsZero() {
			// A key in bucketReceived is a rank (8 bytes) followed by the sample's key.
			return s.inBatches("purge data", now, bucketReceived, func(t *sampleTx, k, _ []byte) (bool, error) {
				_, labeled := t.label(k[8:])
				return !labeled, nil
			}, func(t *sampleTx, k []byte) error { return t.delete(k[8:]) })
		}
		return s.write("purge data", now, func(t *sampleTx) error { return t.purge(now, origin) })
	})
}

// purge replaces an origin's manifest with a purge whose version is at least that of the manifest.
func (t *sampleTx) purge(now time.Time, origin pki.ID) error {
	held, err := t.manifest(origin)
	if err != nil {
		return err
	}
	if err := t.bucket(bucketUnchecked).Delete(origin[:]); err != nil {
		return err
	}
	return t.setManifest(records.PurgeManifest(origin, max(held.Version, records.ManifestClock(now))))
}

// isFarAhead reports whether m is a purge that exceeds purgeSkew.
func isFarAhead(now time.Time, held, m records.Manifest) bool {
	return m.Purge && m.Version > max(records.ManifestClock(now.Add(purgeSkew)), held.Version)
}

// isUnchecked reports whether the store holds an unchecked purge of an origin.
func (t *sampleTx) isUnchecked(origin pki.ID) bool {
	return t.bucket(bucketUnchecked).Get(origin[:]) != nil
}

// acceptPurge handles a peer's purge of another origin that is newer than the stored manifest.
func (t *sampleTx) acceptPurge(now time.Time, held, m records.Manifest, took *Accepted) error {
	farAhead := isFarAhead(now, held, m)
	switch {
	case held.Purge && farAhead:
		return nil
	case held.Purge:
		return t.storeManifest(held, m, took)
	case held.Encoded != nil || farAhead:
		took.Disputes = append(took.Disputes, Dispute{m})
		return nil
	}

	if err := t.storeManifest(held, m, took); err != nil || t.bucket(bucketManifests).Get(m.Origin[:]) == nil {
		return err // there may have been no space for it
	}
	return t.bucket(bucketUnchecked).Put(m.Origin[:], []byte{1})
}

// A Dispute is a peer's manifest whose effect depends on whether its origin is a member.
type Dispute struct{ manifest records.Manifest }

// Origin returns the node whose samples are at stake.
func (d Dispute) Origin() pki.ID { return d.manifest.Origin }

// IsPurge reports whether the manifest is a new purge, rather than one that would override a stored purge.
func (d Dispute) IsPurge() bool { return d.manifest.Purge }

// IsObsolete reports whether the store has since received a manifest that is at least as new as a disputed purge.
func (s *Samples) IsObsolete(d Dispute) (obsolete bool, err error) {
	err = s.use("read manifest", func(*Dir) error {
		return s.read(func(t *sampleTx) error {
			held, err := t.manifest(d.Origin())
			obsolete = !d.manifest.Supersedes(held.ManifestHeader)
			return err
		})
	})
	return obsolete, err
}

// Resolve decides a dispute. ended is when the origin was evicted or expired, or zero if it is a member. Resolve
// returns how many samples it removed.
func (s *Samples) Resolve(now time.Time, d Dispute, ended time.Time) (removed int, err error) {
	if d.IsPurge() && ended.IsZero() {
		return 0, nil
	}
	const what = "resolve a purge"
	return s.removing(what, now, func() error {
		return s.write(what, now, func(t *sampleTx) error { return t.resolve(now, d.manifest, ended) })
	})
}

// resolve decides on a new purge of a former member, or on a manifest that would override a purge.
//
// The purge of a former member stands, unless it was overridden before the membership ended. The node gives it the
// version of the disputed manifest, so that it also wins on peers that only compare versions.
func (t *sampleTx) resolve(now time.Time, m records.Manifest, ended time.Time) error {
	held, err := t.manifest(m.Origin)
	if err != nil {
		return err
	}

	isMember := ended.IsZero()
	signedAfterEnd := !isMember && (m.Version >= records.ManifestClock(ended) || ended.After(now))
	refutesUnchecked := !m.Purge && isMember && t.isUnchecked(m.Origin)
	switch {
	case refutesUnchecked: // m wins, whatever its version
	case !m.Supersedes(held.ManifestHeader):
		return nil
	case isFarAhead(now, held, m): // the purge counts, but not its excessive version
		m = records.PurgeManifest(m.Origin, max(held.Version, records.ManifestClock(now)))
	case held.Purge && signedAfterEnd:
		m = records.PurgeManifest(m.Origin, m.Version)
	}
	return t.storeManifest(held, m, &Accepted{})
}
