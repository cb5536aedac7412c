package store

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/data/manifest"
	"github.com/g2g-net/g2g/pki"
)

const (
	// purgeSkew is how far a purge may be ahead of the clock. Without a limit, a purge with the highest
	// version could never be overridden.
	purgeSkew = 24 * time.Hour

	// maxDisputes limits the disputes that one answer can cause. The next round brings the others again.
	maxDisputes = 16
)

// Purge deletes the samples of another origin, here and on every peer that pulls from this node.
// The zero ID selects the stored samples whose origin is unknown. Purge returns how many samples it
// removed here.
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
	return t.setManifest(manifest.Purge(origin, max(held.Version, manifest.Clock(now))))
}

// isFarAhead reports whether m is a purge that exceeds purgeSkew.
func isFarAhead(now time.Time, held, m manifest.Manifest) bool {
	return m.Purge && m.Version > max(manifest.Clock(now.Add(purgeSkew)), held.Version)
}

// resolve decides on a disputed manifest: one that would override a purge, or a purge that is far
// ahead. evicted is when the origin was evicted, or zero if it is a member.
//
// The purge of an evicted origin stands, unless it was overridden before the eviction. The node gives
// it the version of the disputed manifest, so that it also wins on peers that only compare versions.
func (t *sampleTx) resolve(now time.Time, m manifest.Manifest, evicted time.Time, took *Accepted) error {
	held, err := t.manifest(m.Origin)
	switch {
	case err != nil || !m.Supersedes(held.Header):
		return err
	// A purge that is far ahead is ignored, unless the origin is evicted and not yet purged.
	case m.Purge && (evicted.IsZero() || held.Purge):
		return nil
	case m.Purge:
		// Accept the purge, but not its excessive version.
		m = manifest.Purge(m.Origin, max(held.Version, manifest.Clock(now)))
	case held.Purge && !evicted.IsZero() && (m.Version >= manifest.Clock(evicted) || evicted.After(now)):
		m = manifest.Purge(m.Origin, m.Version)
	}
	return t.storeManifest(held, m, took)
}
